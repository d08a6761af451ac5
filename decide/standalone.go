package decide

// Standalone is the Ownership of a node without a cluster, which owns every slot permanently.
type Standalone struct{ Node string }

// StandaloneVersion is the version of every slot, which would change only with the slot's owner.
const StandaloneVersion = 1

// Serve implements Ownership.
func (Standalone) Serve(uint16) (version uint64, ok bool) { return StandaloneVersion, true }

// MayAnswer implements Ownership.
func (Standalone) MayAnswer() bool { return true }

// Holds implements Ownership.
func (Standalone) Holds(_ uint16, version uint64) bool { return version == StandaloneVersion }

// Owner implements Ownership.
func (s Standalone) Owner(uint16) string { return s.Node }
