package yield

import (
	"bytes"
	"errors"
	"io"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"
)

func TestSliceYieldsWhenUsedUp(t *testing.T) {
	for _, c := range []struct {
		ran, paused time.Duration
		want        int
	}{
		{49 * time.Microsecond, 0, 0},
		{50 * time.Microsecond, 0, 1},
		{999 * time.Microsecond, 4 * time.Millisecond, 0},
		{time.Millisecond, 4 * time.Millisecond, 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			var s Slice
			s.Check()
			s.began, s.paused = s.began.Add(-c.ran), c.paused
			s.Check()
			s.Check()
			if s.count != c.want {
				t.Errorf("%v after a pause of %v: %d yields, want %d", c.ran, c.paused, s.count, c.want)
			}
		})
	}
}

// steps remembers its largest read or write.
type steps struct {
	bytes.Buffer
	largest int
}

func (s *steps) Write(b []byte) (int, error) {
	s.largest = max(s.largest, len(b))
	return s.Buffer.Write(b)
}

func (s *steps) Read(b []byte) (int, error) {
	s.largest = max(s.largest, len(b))
	return s.Buffer.Read(b)
}

func TestWriteAndReadInSteps(t *testing.T) {
	want := bytes.Repeat([]byte("seven b"), stepBytes)
	for _, expected := range []int{0, len(want) - 1, len(want), 2 * len(want)} {
		var s steps
		if n, err := Write(&s, want); n != len(want) || err != nil {
			t.Fatalf("wrote %d bytes: %v", n, err)
		}
		if got, err := ReadAll(&s, expected); err != nil || !bytes.Equal(got, want) || s.largest != stepBytes {
			t.Errorf("expecting %d bytes, read %d in steps of %d: %v", expected, len(got), s.largest, err)
		}
	}
}

func TestStepsEndAtAnError(t *testing.T) {
	got, err := ReadAll(iotest.TimeoutReader(bytes.NewReader(make([]byte, 2*stepBytes))), 2*stepBytes)
	if len(got) != stepBytes || !errors.Is(err, iotest.ErrTimeout) {
		t.Errorf("read %d bytes: %v", len(got), err)
	}
	r, w := io.Pipe()
	_ = r.Close()
	if n, err := Write(w, got); n != 0 || !errors.Is(err, io.ErrClosedPipe) {
		t.Errorf("wrote %d bytes: %v", n, err)
	}
}
