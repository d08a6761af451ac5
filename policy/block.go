package policy

import (
	"strconv"

	"github.com/rlserver/rlserver/limit"
)

// Blocks reports whether the policy has LIMIT 0. Such a policy, a block, denies every request to
// which it applies. It has no buckets, and its Rule has the zero Spec.
func (p *Policy) Blocks() bool { return p.Block }

// BlockDecision returns the denial of a block at now, in Unix nanoseconds. Its waits are the time
// until the block expires, or -1 if the block is permanent.
func (r *Rule) BlockDecision(now int64) limit.Decision {
	d := r.CapWait(limit.Decision{WaitMS: -1}, now)
	d.ResetMS = d.WaitMS
	return d
}

// blockWarnings returns the warnings about a block that do not depend on other policies.
func (r *Rule) blockWarnings() (all []Warning) {
	if !r.Blocks() {
		return nil
	}
	if r.Window != 0 && !r.Temporary() {
		all = append(all, r.warning("WINDOW", "WINDOW has no effect with LIMIT 0, so this block is permanent; EXPIRES ends a block"))
	}
	if len(r.lists) == 0 && len(r.Per) == 0 && r.Mode == Enforce {
		all = append(all, r.warning("LIMIT", "LIMIT 0 without CLIENT, TIER, ENDPOINT or ATTR blocks all clients"))
	}
	return all
}

// limitWord is LIMIT. It sets Block for 0, so that Compile can distinguish 0 from an omitted LIMIT.
func limitWord() Word {
	w := numberWord("LIMIT", "is the units that a bucket regains in each WINDOW, from 1 to 1000000000000. LIMIT 0 "+
		"makes the policy a block", 0, limit.MaxUnits, func(p *Policy) *int64 { return &p.Limit })
	setNumber := w.Set
	w.Set = func(p *Policy, values [][]byte) error {
		err := setNumber(p, values)
		p.Block = err == nil && p.Limit == 0
		return err
	}
	w.Get = func(p *Policy) [][]string { return valueIf(p.Limit != 0 || p.Block, strconv.FormatInt(p.Limit, 10)) }
	return w
}

// checkBlock refuses the options that describe a bucket, because a block has none.
func checkBlock(p *Policy) error {
	if p.Limit != 0 {
		return invalidf("LIMIT", "must be 0 for a block, got %d", p.Limit)
	}
	if word := p.bucketWord(); word != "" {
		return invalidf(word, "cannot be used with LIMIT 0, which denies every request and has no bucket")
	}
	if p.Months != 0 {
		return invalidf("WINDOW", "cannot be in months with LIMIT 0, which needs no window")
	}
	return checkDuration("WINDOW", p.Window)
}

// bucketWord returns the first option of p that neither a block nor an exemption can have, or "".
func (p *Policy) bucketWord() string {
	for _, option := range []struct {
		word  string
		given bool
	}{
		{"BURST", p.Burst != 0},
		{"ALGO", p.Algorithm != 0},
		{"PENALTY", p.Penalty != 0},
		{"ONERROR", p.OnError != 0},
		{"ONLOSS", p.OnLoss != 0},
		{"FORCE", p.Force},
		{"COST", p.Cost != ""},
		{"ANCHOR", p.Anchor != ""},
		{"ZONE", p.Zone != ""},
		{"BUCKET", p.Bucket != ""},
		{"PREFETCH", p.Prefetch},
		{"OVERAGE", p.Overage != 0},
		{"FAIR", p.Fair != nil},
	} {
		if option.given {
			return option.word
		}
	}
	return p.prefixWord()
}
