package state

import (
	"errors"
	"fmt"
	"testing"
)

func TestPauseInAFullMemory(t *testing.T) {
	s := newStore(t, maxMemory(64<<10))
	flood := func(prefix string) {
		for i := range 5000 {
			mustDecide(t, s, fmt.Sprint(prefix, i), perMinute, take(1), start)
		}
	}
	flood("before")
	if _, err := s.Pause([]byte("k"), perMinute, day, start); err != nil {
		t.Fatal(err)
	}
	flood("after")
	s.Sweep(start+day, Slots)
	if d := mustDecide(t, s, "k", perMinute, take(1), start+day); d.WaitMS != 600 {
		t.Errorf("at the end of the pause: %+v", d)
	}
	if _, err := s.Pause(make([]byte, 128<<10), perMinute, day, start); !errors.Is(err, ErrNoRoom) {
		t.Errorf("a key that cannot fit: %v", err)
	}
	checkStore(t, s)
}
