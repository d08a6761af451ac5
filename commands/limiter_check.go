package commands

import (
	"slices"

	"github.com/rlserver/rlserver/internal/decide"
	"github.com/rlserver/rlserver/policy"
)

func checkCommand() Command {
	return Command{
		Name: "rl.check", Group: GroupDecision, Since: "0.1.0",
		Summary:    "Decides with the policies whether a client's request is allowed, and charges its cost.",
		Complexity: "O(log n) in the policies and in the keys of one slot, for each scope",
		Flags:      FlagWrite | FlagFast | FlagScopes, Keys: oneKey(), Category: CategoryDecide,
		Args:  decideForm.declare(),
		Reply: "array: allowed, limit, remaining, wait_ms, reset_ms, policy, version, per_window, window_ms, source",
		Help: slices.Concat([]string{
			"In each scope, the most specific matching policy decides. If one scope denies, no scope is charged.",
			"The reply describes the denial with the longest wait, or else the scope with the smallest share remaining.",
			"policy, version, per_window, window_ms: the name, version, LIMIT and WINDOW of that scope's policy.",
			"WITHALGO adds that policy's ALGO to the reply, or null if no limit applies.",
			"With WITHALGO, the word busy follows if a policy with FAIR denies the request for now, unless its PER has client.",
			"If no policy matches, allowed is 1 (with ATMOST, the cost), policy is null and the other numbers are 0.",
			"If only an exemption applies, the reply is the same, but has its name and version.",
			"source: 0 for the owner's decision, 1 for a cached denial, 2 for a fallback; the highest value of all scopes.",
		}, fieldHelp(decide.FieldsOf(decide.InCheck)&^decide.FieldsOf(decide.InAllow)), []string{
			"A policy with LIMIT 0 denies every request except END. Its wait_ms and reset_ms are the time until it expires, or -1.",
			"ATMOST is an error if more than one scope applies.",
			"ID and END apply to all scopes, so all calls of one request must match the same policies. A policy with COST takes its cost from that ATTR.",
			"Shadow policies are evaluated too, but never change the reply.",
			"The other options and fields are those of RL.ALLOW.",
		}),
		Run: runCheck,
	}
}

// checkBuffers is the memory that a session reuses for RL.CHECK.
type checkBuffers struct {
	request    decide.Request
	lastRule   *policy.Rule // the policy in the last reply
	ruleFields []byte       // lastRule's name, version, limit and window, cached as RESP
}

func runCheck(c *Call) error {
	if c.check == nil {
		c.check = &checkBuffers{}
	}
	req := &c.check.request
	defer req.Reset()
	if err := c.readForm(decideForm, req); err != nil {
		return err
	}
	reply := writeCheck
	if req.WithAlgo {
		reply = writeCheckWithAlgo
	}
	if c.slotLost {
		result, err := c.pipeline.CheckLost(&req.About, req.Charge, c.Now)
		return c.deliver(result, nil, err, reply)
	}
	result, pending, err := c.pipeline.Check(&req.About, req.Charge, c.Now)
	return c.deliver(result, pending, err, reply)
}

func writeCheck(c *Call, result *decide.Result) {
	writeDecision(c.W, 10, &result.Decision)
	writeRule(c, result)
}

func writeCheckWithAlgo(c *Call, result *decide.Result) {
	busy := result.Busy()
	writeDecision(c.W, 11+int(bit(busy)), &result.Decision)
	writeRule(c, result)
	if rule := result.Rule; rule != nil && rule.Limit > 0 {
		c.W.BulkString(rule.Algorithm.String())
	} else {
		c.W.Null()
	}
	if busy {
		c.W.BulkString("busy")
	}
}

// writeRule writes the fields from policy to source.
func writeRule(c *Call, result *decide.Result) {
	w, buffers := c.W, c.check
	switch rule := result.Rule; rule {
	case nil:
		w.Null()
		for range 3 {
			w.Int(0)
		}
	case buffers.lastRule:
		w.Raw(buffers.ruleFields)
	default:
		from := w.Len()
		w.BulkString(rule.Name)
		w.Int(int64(rule.Version))
		w.Int(rule.PerWindow())
		w.Int(rule.Window / millisecond)
		buffers.lastRule, buffers.ruleFields = rule, append(buffers.ruleFields[:0], w.From(from)...)
	}
	w.Int(int64(result.Source))
}
