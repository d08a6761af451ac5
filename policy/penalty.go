package policy

import "github.com/rlserver/rlserver/limit"

func penaltyWord() Word {
	return Word{
		Name: "PENALTY", Field: "penalty", Values: 1,
		Help: "is a duration from 1ms to 366d. Once a request exceeds the limit, the bucket denies all requests for " +
			"that long",
		Set: func(p *Policy, values [][]byte) error {
			d, ok := parseDuration(values[0])
			if !ok {
				return invalidf("PENALTY", "must be 1ms to 366d in whole milliseconds, such as 30s, 15m or a number of seconds, got %s", quote(values[0]))
			}
			p.Penalty = d
			return nil
		},
		Get: func(p *Policy) [][]string { return valueIf(p.Penalty != 0, limit.FormatWindow(p.Penalty)) },
	}
}

// compilePenalty validates PENALTY.
func compilePenalty(r *Rule) error {
	if r.Penalty != 0 && r.Algorithm == limit.Concurrency {
		return invalidf("PENALTY", "cannot be used with ALGO concurrency, where a denial only means that earlier requests are still running")
	}
	return checkDuration("PENALTY", r.Penalty)
}
