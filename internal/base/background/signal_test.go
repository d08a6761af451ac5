package background

import "testing"

func TestSignalClosesOnlyEarlierChannels(t *testing.T) {
	closed := func(c <-chan struct{}) bool {
		select {
		case <-c:
			return true
		default:
			return false
		}
	}
	var s Signal
	s.Notify()
	first, second := s.Next(), s.Next()
	if closed(first) {
		t.Error("an earlier Notify has closed the channel")
	}
	s.Notify()
	s.Notify()
	if !closed(first) || !closed(second) || closed(s.Next()) {
		t.Errorf("closed: %t and %t before Notify, %t after it", closed(first), closed(second), closed(s.Next()))
	}
}
