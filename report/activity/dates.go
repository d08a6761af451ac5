package activity

import (
	"cmp"
	"time"

	"github.com/rlserver/rlserver/internal/base/date"
	"github.com/rlserver/rlserver/report/display"
)

// WrongDate says how the date of a node differs from other clocks.
type WrongDate struct {
	Node   string
	Peers  time.Duration // how far the other nodes are ahead; 0 if the node agrees with them
	System time.Duration // the same for the clock of its system
	Waits  bool          // it does not join, because a majority contradicts it
	Left   bool          // it had joined, and gives its slots away for that reason
}

// Describe returns the problem, which continues a sentence that begins with the node's name, and its cure. Both are
// empty if nothing is wrong.
func (w WrongDate) Describe() (problem, action string) {
	const others, system = "the other nodes", "its system's clock"
	switch {
	case w.Waits:
		return hasDate(w.Peers, others) + ", so it takes no slots",
			"Correct its system's clock. It then joins by itself, and needs no restart."
	case w.Left:
		return hasDate(w.Peers, others) + ", so it gives up its slots", "Correct its system's clock, and then restart it."
	case cmp.Or(w.Peers, w.System) == 0:
		return "", ""
	case w.System == 0:
		return hasDate(w.Peers, others), "Synchronize the clocks of all machines. Then restart each node whose clock was wrong."
	case w.Peers != 0 && (w.Peers-w.System).Abs() < date.Notable:
		return hasDate(w.Peers, others+" and "+system), "Restart it, because it reads the date only at its start."
	}
	restart := "restart the node"
	if w.System <= -date.Far {
		restart += " once with --trust-clock" // its files would otherwise keep the later date
	}
	return hasDate(w.System, system), "If the system's clock is right, " + restart + ". Otherwise correct that clock, and do not restart before."
}

func hasDate(offset time.Duration, other string) string {
	side := " behind "
	if offset < 0 {
		side = " ahead of "
	}
	return "has a date that is " + display.Duration(offset.Abs().Round(time.Second)) + side + other
}
