// Package invariant panics at the place where one of the server's invariants breaks, so that a test shows the cause of a
// wrong result and not only its effect. Only builds with -tags invariants check them, such as that of make soak.
//
// Put each check inside "if invariant.Checked", so that the compiler leaves it out of all other builds.
package invariant

import "fmt"

// Hold panics unless ok is true. The format describes what has happened instead.
func Hold(ok bool, format string, args ...any) {
	if !ok {
		panic("broken invariant: " + fmt.Sprintf(format, args...))
	}
}
