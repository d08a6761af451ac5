package policy

import (
	"math/bits"
	"strings"

	"github.com/rlserver/rlserver/limit"
)

// Answer is the decision of one of the policies that apply to a request.
type Answer struct {
	Scope    string
	Decision limit.Decision
}

// Tightest returns the index of the most restrictive answer, or -1 if there are no answers. That
// is the denial with the longest wait, where a wait of -1 means forever. If all answers allow, it
// is the one with the smallest remaining fraction of its limit. The scope name breaks ties.
func Tightest(answers []Answer) int {
	best := -1
	for i := range answers {
		if best < 0 || answers[i].tighter(&answers[best]) {
			best = i
		}
	}
	return best
}

func (a *Answer) tighter(b *Answer) bool {
	x, y := &a.Decision, &b.Decision
	switch denied := x.Allowed == 0; {
	case denied != (y.Allowed == 0):
		return denied
	case denied:
		// The unsigned comparison makes -1 (wait forever) the longest wait.
		if x.WaitMS != y.WaitMS {
			return uint64(x.WaitMS) > uint64(y.WaitMS)
		}
	default:
		// Compare x.Remaining/x.Limit with y.Remaining/y.Limit by cross-multiplying in 128 bits.
		xHi, xLo := bits.Mul64(uint64(x.Remaining), uint64(y.Limit))
		yHi, yLo := bits.Mul64(uint64(y.Remaining), uint64(x.Limit))
		if xHi != yHi {
			return xHi < yHi
		}
		if xLo != yLo {
			return xLo < yLo
		}
	}
	return strings.Compare(a.Scope, b.Scope) < 0
}
