package faults_test

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rlserver/rlserver/tests/harness"
)

// A customer has three buckets: that of its plan, that of the spare tier, and the one that a wrong BUCKET selects. The ledger
// counts each by itself. A decision tells which one it has charged. Other requests name a policy, and go only through a node
// that has the latest version of it.

// buckets returns the names of the buckets in which the account can count.
func (a *account) buckets() []string {
	if a.plan.busy || a.isOfKey() {
		return []string{a.plan.name}
	}
	return []string{a.plan.name, spareTier, a.plan.wrongBucket()}
}

func (p *plan) wrongBucket() string { return p.name + "-wrong" }

// bucketIn returns the name of the bucket that a reply for one of the plan's clients is about.
func (p *plan) bucketIn(reply string) string {
	const policyAt, perWindowAt = 5, 7
	fields := strings.Fields(reply)
	if len(fields) <= perWindowAt {
		return p.name
	}
	granted := int(harness.NumberAfter(fields[perWindowAt], ":")) - p.limit() - wrongOverage // if the bucket is the wrong one
	switch {
	case fields[policyAt] == spareTier:
		return spareTier
	case granted >= 0 && granted <= highestPrice:
		return p.wrongBucket()
	}
	return p.name
}

// bucketOf returns the present BUCKET of a plan, or "" if an unconfirmed change makes that uncertain.
func (o *office) bucketOf(p *plan) string {
	switch i := slices.IndexFunc(o.open, func(m *mistake) bool { return m.subject == p.name }); {
	case i < 0:
		return p.name
	case o.open[i].isUnconfirmed():
		return ""
	}
	return p.wrongBucket()
}

func (o *office) knowsAllBuckets() bool {
	return !slices.ContainsFunc(o.plans, func(p *plan) bool { return o.bucketOf(p) == "" })
}

// drawPolicy returns the policy that a request for the account names, and its bucket. During a wrong tier, that is sometimes
// the former policy.
func (o *office) drawPolicy(a *account) (name, bucket string) {
	if a.policy() == spareTier && o.random.IntN(3) > 0 {
		return spareTier, spareTier
	}
	return a.plan.name, o.bucketOf(a.plan)
}

// someAt is some for the customers whose plan has its present bucket on n.
func (o *office) someAt(n *harness.Node, count int, suitable func(*account) bool) []*account {
	current := map[*plan]bool{}
	for _, p := range o.plans {
		current[p] = o.isCurrent(n, p)
	}
	return o.some(count, func(a *account) bool { return current[a.plan] && suitable(a) })
}

// isCurrent reports whether n knows the last confirmed change of a plan's policy.
func (o *office) isCurrent(n *harness.Node, p *plan) bool {
	if p.lastMistake == nil {
		return true
	}
	reply, _ := o.send(n, "RL.POLICY.GET "+p.name) // after an error, the version is 0
	version := harness.NumberAfter(reply, "version :")
	if p.lastMistake.undone.outcome == executed {
		return version > p.lastMistake.version
	}
	return version == p.lastMistake.version
}

// bucketsOf returns the buckets that e, which has arrived by the given time, may have met. There are several only without a reply.
func (j *judge) bucketsOf(e *entry, arrived time.Time) []string {
	switch {
	case e.bucket == "":
		return j.bucketsDuring(period{j.informedAt(e.request), arrived})
	case e.outcome != unanswered || e.bucket == spareTier:
		return []string{e.bucket}
	}
	changesPolicy := func(m *mistake) bool {
		waiting := period{e.to, arrived}
		return m.ofPolicy() && (waiting.overlaps(m.made.period) || waiting.overlaps(m.undone.period))
	}
	if slices.ContainsFunc(j.mistakes, changesPolicy) {
		return []string{j.plan.name, j.plan.wrongBucket()}
	}
	return []string{e.bucket}
}

// bucketsDuring returns the buckets that the nodes may have selected for the account's checks during p.
func (j *judge) bucketsDuring(p period) (all []string) {
	mayBeOwn := true
	for _, m := range j.mistakes {
		if m.bucket == "" || !p.overlaps(period{m.made.from, j.spreading(m.undone).to}) {
			continue
		}
		if !slices.Contains(all, m.bucket) {
			all = append(all, m.bucket)
		}
		knownToAll := m.made.outcome == executed && p.from.After(j.spreading(m.made).to) && p.to.Before(m.undone.from)
		mayBeOwn = mayBeOwn && !knownToAll
	}
	if mayBeOwn {
		all = append(all, j.plan.name)
	}
	return all
}

// strayRequests describes the account's first check that has met another bucket than its policies and its record select.
func (j *judge) strayRequests() []string {
	for _, e := range j.entries {
		if e.bucket == "" || e.action != charge && e.action != settlement {
			continue
		}
		if want := j.bucketsDuring(period{j.informedAt(e.request), e.to}); !slices.Contains(want, e.bucket) {
			return []string{fmt.Sprintf("%s: at %s, %s has selected the bucket %s, want one of %q", j.name, e.period, e.via, e.bucket, want)}
		}
	}
	return nil
}
