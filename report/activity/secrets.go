package activity

// Secret says how far a node is in changing a secret of the bus, or the password of a user. Nothing in it
// is derived from a password.
type Secret struct {
	Name       string // "cluster" or "gateway" if there are Fingerprints, and otherwise the user's
	Several    bool   // the node accepts more than one value
	AwaitsSwap bool   // the first value is known to be the old one; a restart forgets that

	Fingerprints []string      // of the values of a secret of the bus, in the order of the file
	Callers      []SpareCaller // who sends another password than the first, the latest first
	MoreCallers  bool          // Callers is incomplete
}

// SpareCaller is a caller that has logged in with another password than its user's first.
type SpareCaller struct {
	Host, Entrance string // as in Caller
	Last           int64  // Unix nanoseconds by the node's clock; Health.Now for an open Redis connection
}

// size is an upper bound for the encoded size in bytes.
func (s Secret) size() int {
	const overhead = 20
	size := len(s.Name) + overhead + sizeOfNames(s.Fingerprints)
	for _, c := range s.Callers {
		size += len(c.Host) + len(c.Entrance) + overhead
	}
	return size
}
