package invariant

import "sync"

// Same panics if a key has had another value in this process. Simulated nodes share a process, so this compares them.
// It never forgets a key.
func Same(key string, value any) {
	first, _ := firstValues.LoadOrStore(key, value)
	Hold(first == value, "%s is %v here, but was %v before", key, value, first)
}

var firstValues sync.Map //nolint:gochecknoglobals // nodes must share it without knowing each other
