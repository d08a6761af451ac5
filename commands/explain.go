package commands

import (
	"sync/atomic"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/resp"
)

// RL.EXPLAIN client [TIER t] [ENDPOINT e] [ATTR name value ...] [COST n] [ATMOST] [PEEK]
func explainCommand() Command {
	return Command{
		Name: "rl.explain", Group: GroupDecision, Since: "0.2.0",
		Summary:    "Tells which policies RL.CHECK would ask for a request, why, and what they would answer.",
		Complexity: "O(n) in the policies, of which at most 10000 are looked at for near misses",
		Flags:      FlagReadOnly | FlagScopes, Keys: oneKey(), Category: CategoryRead,
		Args:  checkArgs(),
		Reply: "array of maps, one a scope: scope, policy, why, candidates, decision, shadow, warnings, near_misses",
		Help: []string{
			"Nothing is charged and nothing is counted.",
			"policy: the one that decides in this scope; null if none does, and decision is null then.",
			"why: what decided between the candidates, in words.",
			"candidates: maps of policy, version and lost, why another went before it; lost is null for the pick. The most specific come first.",
			"decision: allowed, limit, remaining, wait_ms, reset_ms of this policy alone; null if the node that counts cannot be asked.",
			"shadow: the policy in shadow mode that is asked beside it, or null.",
			"warnings: possible mistakes in the deciding policy, and typing mistakes that may keep other policies from matching.",
			"near_misses: maps of policy, version and missed, the one word of the policy that the request does not fit; at most 10.",
		},
		Run: runExplain,
	}
}

// explained is what an RL.EXPLAIN answers. Other nodes may have to tell what
// their buckets would.
type explained struct {
	c      *Call
	entry  *entry
	view   *policy.View
	scopes []explainedScope

	left atomic.Int32 // answers, and the start
	wake func()
}

type explainedScope struct {
	policy.Explanation

	of       *explained
	ask      PolicyAsk // of the rule, if there is one
	known    bool      // what it would answer
	decision [1]limit.Decision
}

func runExplain(c *Call) error {
	var k check
	req, err := c.checkRequest(&k.about)
	if err != nil {
		return err
	}
	view, err := c.policies()
	if err != nil {
		return err
	}
	req.Peek = true
	all := view.Explain(&k.about)
	x := &explained{c: c, entry: c.entry, view: view, scopes: make([]explainedScope, len(all))}
	for i := range x.scopes {
		s := &x.scopes[i]
		s.Explanation, s.of = all[i], x
		if s.Rule != nil {
			if s.ask, err = k.ask(c, s.Rule); err != nil {
				return err
			}
		}
	}
	x.left.Store(1) // for Start
	for i := range x.scopes {
		if s := &x.scopes[i]; s.Rule != nil {
			if err := s.peek(req); err != nil {
				return err
			}
		}
	}
	if x.left.Load() > 1 {
		c.S.Defer(x)
		return nil
	}
	x.write()
	return nil
}

// peek finds what the rule alone would answer, or asks the node that knows.
func (s *explainedScope) peek(req limit.Request) error {
	c, asks := s.of.c, []PolicyAsk{s.ask}
	err := c.serveSlot(s.ask.Slot)
	if _, is := isElsewhere(err); is {
		l := c.post.add(s.ask.Slot, nil)
		q := question{policies: true, asks: asks, req: req}
		l.text, l.to = q.encode(l.text, questionAsk), s
		s.of.left.Add(1)
		return nil
	}
	if err != nil {
		return err
	}
	c.leaveIsolation(s.ask.Slot)
	s.known = true
	_, err = c.policyKeyed().DecideAll(asks, req, c.Now, s.decision[:])
	return err
}

func (s *explainedScope) answered(answer []byte, err error) {
	s.known = err == nil && readDecisions(answer, s.decision[:]) == nil
	s.of.answered()
}

func (x *explained) answered() {
	if x.left.Add(-1) == 0 {
		x.wake()
	}
}

// Start implements resp.Pending.
func (x *explained) Start(wake func()) {
	x.wake = wake
	x.c.post.send(x.c.d.cfg.Sharing.Remote)
	x.answered()
}

// Finish implements resp.Pending.
func (x *explained) Finish(_ *resp.Session, w *resp.Writer, now int64) {
	x.c.finishing(x.entry, w, now)
	x.write()
}

func (x *explained) write() {
	x.c.W.Array(len(x.scopes))
	for i := range x.scopes {
		x.scopes[i].write(x.c, x.view)
	}
}

// write writes what there is to say about one scope.
func (s *explainedScope) write(c *Call, view *policy.View) {
	w := c.W
	w.Map(8)
	w.BulkString("scope")
	w.BulkString(s.Scope)
	w.BulkString("policy")
	c.textOrNull(nameOf(s.Rule))
	w.BulkString("why")
	w.BulkString(s.Why)
	w.BulkString("candidates")
	w.Array(len(s.Candidates))
	for _, candidate := range s.Candidates {
		c.competitor(candidate.Rule, "lost", candidate.Lost)
	}
	w.BulkString("decision")
	if s.known {
		c.decision(s.decision[0])
	} else {
		w.Null()
	}
	w.BulkString("shadow")
	c.textOrNull(nameOf(s.Shadow))
	w.BulkString("warnings")
	var warnings []string
	if s.Rule != nil {
		warnings = view.Warnings(s.Rule)
	}
	for _, typo := range s.Typos {
		warnings = append(warnings, typo.String())
	}
	c.lines(warnings)
	w.BulkString("near_misses")
	w.Array(len(s.Near))
	for _, near := range s.Near {
		c.competitor(near.Rule, "missed", near.Missed)
	}
}

// competitor writes a policy, and what there is to say about it.
func (c *Call) competitor(rule *policy.Rule, name, text string) {
	c.W.Map(3)
	c.W.BulkString("policy")
	c.W.BulkString(rule.Name)
	c.W.BulkString("version")
	c.W.Int(int64(rule.Version))
	c.W.BulkString(name)
	c.textOrNull(text)
}

// nameOf is the rule's name, empty for none.
func nameOf(rule *policy.Rule) string {
	if rule == nil {
		return ""
	}
	return rule.Name
}
