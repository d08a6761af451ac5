//go:build !invariants

package invariant

// Checked says whether this build checks the invariants.
const Checked = false
