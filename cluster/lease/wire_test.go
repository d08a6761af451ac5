package lease

import (
	"bytes"
	"reflect"
	"testing"
)

// messages returns one sample message of each kind.
func messages() []Message {
	return []Message{
		Request{Epoch: 7, Sent: 1, Lease: 1_000_000_000, Voters: 3},
		answer{Epoch: 7, Sent: 1, Verdict: refused},
		poll{Suspects: []Suspect{{"a", 1}, {"b", 300}}},
		testimony{Epoch: 9, Withdrawn: []Suspect{{"a", 1}}, Reports: []report{{"c", 4, 2}}},
		Copy{Epoch: 5, Digest: 1 << 63, Slots: []SlotVersion{{0, 1}, {16383, 1 << 40}}, Counts: []byte("counts")},
		Receipt{Epoch: 5, Digest: 1 << 63},
	}
}

func TestMessages(t *testing.T) {
	for _, m := range messages() {
		b := Encode(nil, m)
		got, err := Decode(b)
		if err != nil || !reflect.DeepEqual(got, m) {
			t.Errorf("%#v decoded as %#v, %v", m, got, err)
		}
		for n := range len(b) {
			if _, isCopy := m.(Copy); isCopy && n >= len(b)-len("counts") {
				// Decode cannot detect a cut inside Copy.Counts, which has no length prefix. Only
				// the handover's checksum reveals it.
				break
			}
			if got, err := Decode(b[:n]); err == nil {
				t.Errorf("%d of %d bytes of %#v decoded as %#v", n, len(b), m, got)
			}
		}
	}
}

// FuzzDecode checks that any input either fails to decode or encodes back to the same bytes.
func FuzzDecode(f *testing.F) {
	for _, m := range messages() {
		f.Add(Encode(nil, m))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		m, err := Decode(b)
		if err != nil {
			return
		}
		if again := Encode(nil, m); !bytes.Equal(again, b) {
			t.Errorf("%x decodes to %#v, which encodes to %x", b, m, again)
		}
	})
}
