package commands

import (
	"slices"
	"strings"

	"github.com/rlserver/rlserver/policy"
)

func policyGetCommand() Command {
	return Command{
		Name: "rl.policy.get", Aliases: []string{"rl.policyget"}, Group: GroupPolicies, Since: "0.1.0",
		Summary:    "Shows a policy as this node knows it.",
		Complexity: "O(log n) in the policies",
		Flags:      flagReadOnly | flagFast | flagNames, Keys: oneKey(), Category: sharedCategory("rl.policy.get"),
		Args:  []Arg{{Name: "name", Type: typeKey}, {Name: "brief", Type: typeToken, Token: "BRIEF", Optional: true}},
		Reply: "a map, or null if the policy does not exist",
		Help: []string{
			"The map always has `name` and `version`. It also has each option that differs from its default, named " +
				"in lower case.",
			"Most values are strings. An option without a value, such as `exempt`, appears as 1. `attr` is an " +
				"array of [name, pattern] pairs, and `expires` is a time in UTC.",
			"`client`, `tier` and `endpoint` are arrays if they have several values.",
		},
		details: []string{
			"With BRIEF, a block or an exemption with a long list of addresses may show only the first ones.",
		},
		Run: func(c *Call) error {
			view := c.d.engine.Policies()
			r := c.reader()
			rule := view.Active(string(r.take("name")), c.Now)
			brief := r.more() && r.option("BRIEF") != ""
			if err := r.end(); err != nil {
				return err
			}
			if rule == nil {
				c.W.Null()
				return nil
			}
			p := &rule.Policy
			if brief {
				p = p.Brief()
			}
			c.writePolicy(p)
			return nil
		},
	}
}

// writePolicy writes a map with a policy's name, non-default options and version.
func (c *Call) writePolicy(p *policy.Policy) {
	type shown struct {
		word   policy.Word
		values [][]string
	}
	var all []shown
	for _, word := range policy.Words() {
		if values := word.Get(p); len(values) > 0 {
			all = append(all, shown{word, values})
		}
	}
	w := c.W
	w.Map(len(all) + 2)
	c.field("name").BulkString(p.Name)
	for _, s := range all {
		w.BulkString(strings.ToLower(s.word.Name))
		switch {
		case s.word.Values == 2:
			w.Array(len(s.values))
			for _, values := range s.values {
				c.W.Strings(values...)
			}
		case s.word.Values == 0:
			w.Int(1)
		case len(s.values) > 1:
			c.W.Strings(slices.Concat(s.values...)...)
		default:
			w.BulkString(s.values[0][0])
		}
	}
	c.field("version").Int(int64(p.Version))
}

func policyListCommand() Command {
	return Command{
		Name: "rl.policy.list", Aliases: []string{"rl.policylist"}, Group: GroupPolicies, Since: "0.1.0",
		Summary:    "Lists one page of policies, sorted by name.",
		Complexity: "O(count) per call",
		Flags:      flagReadOnly, Keys: noKeys(), Category: sharedCategory("rl.policy.list"),
		Args:  pageArgs(),
		Reply: "the array [next cursor, policies]. Each policy has the format of RL.POLICY.GET",
		Help:  pageHelp(),
		details: []string{
			"CURSOR 0 also starts a listing.",
			"A policy that exists during the whole listing is listed exactly once.",
		},
		Run: runPolicyList,
	}
}

func runPolicyList(c *Call) error {
	view := c.d.engine.Policies()
	p, err := c.readPage()
	if err != nil {
		return err
	}
	for rule := range view.From(p.from) {
		if !p.examine(rule.Name) {
			break
		}
		if !rule.Expired(c.Now) && p.pattern.Matches([]byte(rule.Name)) {
			c.writePolicy(&rule.Policy)
			p.listed++
		}
	}
	c.finishPage(p.begin, p.listed, p.next)
	return nil
}
