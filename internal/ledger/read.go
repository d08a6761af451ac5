package ledger

import "github.com/rlserver/rlserver/policy"

// Former is what a window keeps of its higher plans.
type Former struct {
	Covered int64 // the used units that they had included
	Overage int64 // theirs, if they had left units over
}

// Bill is one window of one bucket.
type Bill struct {
	Window
	Used   int64
	Plan   policy.Plan // at the end of the window, with its grant
	Former Former
}

// Over returns how many of the used units are not included.
func (b *Bill) Over() int64 {
	return max(b.Used-max(b.Plan.Limit, b.Former.Covered)-b.Plan.Granted, 0)
}

// Overage returns that of the plan, or that of a former one if units are still over from then.
func (b *Bill) Overage() int64 {
	if b.Over() > 0 {
		return max(b.Plan.Overage, b.Former.Overage)
	}
	return b.Plan.Overage
}

// Read returns the bill of a bucket in the window that contains a time.
func (l *Ledger) Read(t Timeline, bucket string, at int64) Bill {
	all := t.states()
	w := all.windowAt(at)
	return all.read(l.Lines, bucket, w, w.End)
}

// Ended returns the used windows that are still kept: the previous one, and any long one that has ended within a week.
func (l *Ledger) Ended(t Timeline, bucket string, now int64) (ended []Bill) {
	all := t.states()
	current := all.windowAt(now)
	for start := current.Start; start == current.Start || now-start < heldFor; {
		w := all.windowAt(start - 1)
		isKept := start == current.Start || w.End-w.Start >= heldFor
		if bill := all.read(l.Lines, bucket, w, w.End); isKept && bill.Used > 0 {
			ended = append(ended, bill)
		}
		start = w.Start
	}
	return ended
}

// heldFor is the nanoseconds for which a window of at least that length stays readable, whatever follows it: a week.
const heldFor = 7 * policy.QuotaWindow

// bucketOf returns the bucket that the sender of a line would have chosen without the changes that were undone.
func (all states) bucketOf(line *Line) string {
	return all.known(line.Version).policy(line.Policy).Bucket
}

// read follows the lines of a window, and the changes from before the time until.
func (all states) read(lines []Line, bucket string, w Window, until int64) Bill {
	b, named, now := Bill{Window: w}, "", 0
	followChanges := func(at int64) {
		for ; now+1 < len(all) && all[now+1].at <= min(at, until-1); now++ {
			b.changePlan(all[now+1].policy(named), bucket)
		}
	}
	b.changePlan(all[0].policy(""), bucket)
	for i := range lines {
		line := &lines[i]
		if line.Of < w.Start || line.Of >= w.End || all.bucketOf(line) != bucket {
			continue
		}
		followChanges(line.Since)
		if line.Policy != "" {
			named = line.Policy
			b.changePlan(all[now].policy(named), bucket)
		}
		b.follow(line)
	}
	followChanges(until)
	if s := &all[now]; s.grantedIn == bucket && s.grantedAt >= w.Start {
		b.Plan.Granted = s.granted
	}
	return b
}

// changePlan gives the window the plan of a policy, unless that has another bucket. The used units stay included.
func (b *Bill) changePlan(p Policy, bucket string) {
	if p.Bucket != bucket {
		return
	}
	if b.Used > max(b.Plan.Limit, b.Former.Covered) {
		b.Former.Overage = max(b.Former.Overage, b.Plan.Overage)
	}
	b.Former.Covered = min(b.Used, max(b.Former.Covered, b.Plan.Limit))
	b.Plan = policy.PlanOf(p.Spec, 0)
	b.Plan.Name = p.Name
}

func (b *Bill) follow(line *Line) {
	switch line.Kind {
	case Units:
		b.Former.Covered = min(b.Former.Covered, max(b.Used-line.Dip, 0))
		b.Used = max(b.Used+line.Charged-line.Returned, 0)
	case Reset:
		b.Used, b.Former = 0, Former{}
	case Carried, Restore:
		b.Used = max(b.Used, line.Charged)
		b.Former.Covered = max(b.Former.Covered, line.Former.Covered)
		b.Former.Overage = max(b.Former.Overage, line.Former.Overage)
	}
}
