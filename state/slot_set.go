package state

import (
	"math/bits"
	"sync/atomic"
)

// slotSet is a set of slots that is safe for concurrent use.
type slotSet [Slots / 64]atomic.Uint64

func (l *slotSet) add(slot uint16)      { l[slot/64].Or(1 << (slot % 64)) }
func (l *slotSet) has(slot uint16) bool { return l[slot/64].Load()&(1<<(slot%64)) != 0 }
func (l *slotSet) remove(slot uint16)   { l[slot/64].And(^(1 << (slot % 64))) }

func (l *slotSet) isEmpty() bool {
	_, found := l.after(0)
	return !found
}

func (l *slotSet) each(visit func(slot uint16)) {
	for i := range l {
		for word := l[i].Load(); word != 0; word &= word - 1 {
			visit(uint16(i*64 + bits.TrailingZeros64(word)))
		}
	}
}

// after returns the next slot of the set, which continues at its beginning, or false if it is empty.
func (l *slotSet) after(slot uint32) (next uint32, ok bool) {
	for next = slot + 1; next <= slot+Slots; next += 64 - next%64 {
		if word := l[next%Slots/64].Load() >> (next % 64); word != 0 {
			return (next + uint32(bits.TrailingZeros64(word))) % Slots, true
		}
	}
	return 0, false
}
