package commands

import (
	"cmp"
	"strings"

	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/ops"
	"github.com/rlserver/rlserver/policy"
)

func policySetCommand() Command {
	return Command{
		Name: "rl.policy.set", Aliases: []string{"rl.policyset"}, Group: GroupPolicies, Since: "0.1.0",
		Summary:    "Creates a policy, or replaces it completely.",
		Complexity: "O(log n) in the policies, plus a Raft commit",
		Flags:      flagWrite | flagNames, Keys: oneKey(), Category: sharedCategory("rl.policy.set"),
		Args:  policySetArgs(),
		Reply: "the policy's version, which changes only if the content changes",
		Help:  policySetHelp(),
		details: []string{
			"With `COST price`, a cost that the check names replaces the price.",
			"OVERAGE needs ALGO fixed-window and a WINDOW of 1d or more.",
			"PREFETCH needs ALGO token-bucket and a WINDOW of at most 1m.",
			"Options may come in any order.",
			"In ENDPOINT, a `*` may also match the rest of a segment, as in /login*.",
			"LIMIT plus OVERAGE must not exceed 1000000000000.",
			"The server replies when a majority of the voters has the policy on disk.",
			"PER also takes api_key, tier, query.NAME, and path.1, which is the text that the first `*` of ENDPOINT " +
				"matches.",
			"In ATTR, the attribute query.NAME is the parameter NAME in the query of the request's URI.",
		},
		Run: runPolicySet,
	}
}

func policySetArgs() []Arg {
	args := []Arg{{Name: "name", Type: typeKey}}
	for _, word := range policy.Words() {
		arg := Arg{Name: strings.ToLower(word.Name), Type: typeString, Token: word.Name, Optional: true, Multiple: word.Repeat}
		switch word.Values {
		case 0:
			arg.Type = typeToken
		case 2:
			arg.Name = "name pattern"
		}
		args = append(args, arg)
	}
	return append(args, ifVersionArg())
}

func ifVersionArg() Arg {
	return Arg{Name: "version", Type: typeInteger, Token: "IFVERSION", Optional: true}
}

func policySetHelp() []string {
	help := []string{
		"`RL.POLICY.SET api LIMIT 100 WINDOW 1m` allows each client 100 requests a minute. An omitted option " +
			"gets its default.",
	}
	for _, word := range policy.Words() {
		help = append(help, word.Name+" "+word.Help+".")
	}
	return append(help,
		"FORCE, EXEMPT and PREFETCH take no value.",
		"A limit needs both LIMIT and WINDOW. A block needs no WINDOW. With EXEMPT or PRICE, omit LIMIT and WINDOW.",
		"You can repeat CLIENT, TIER, ENDPOINT and ATTR. `TIER pro TIER team` matches either tier.",
		"IFVERSION sets the policy only if it currently has the given version. IFVERSION 0 means that the policy "+
			"must not exist yet.",
		"After an error, nothing has changed, unless the error says that the outcome is unknown.",
		"When you replace a policy, the units already used still count. So a quota that is in use needs another "+
			"BUCKET for a change of WINDOW, ALGO, ANCHOR, ZONE, PER, PREFIX4 or PREFIX6.",
	)
}

func runPolicySet(c *Call) error {
	var rule *policy.Rule
	p, ifVersion, err := c.readPolicy()
	if err == nil {
		rule, err = policy.Compile(*p, c.d.node.Bounds)
	}
	if err != nil {
		return c.logRefusal(c.entry, err)
	}
	await(c, "RL.POLICY.GET", func(done func(ops.StoredPolicy, error)) {
		c.ops().SetPolicy(c.caller(), ops.PolicyRef{Name: p.Name, IfVersion: ifVersion}, rule, done)
	}, func(stored ops.StoredPolicy) {
		c.W.Int(int64(stored.Rule.Version))
	})
	return nil
}

// readPolicy parses the arguments of RL.POLICY.SET. ifVersion is nil without IFVERSION.
func (c *Call) readPolicy() (p *policy.Policy, ifVersion *uint64, err error) {
	r := c.reader()
	p = &policy.Policy{Name: string(r.take("name"))}
	if r.isNumber() {
		r.refusePositionalLimit()
	}
	words := policy.Words()
	given := make([]bool, len(words))
	for r.more() {
		name := r.take("an option")
		if equalFold(name, "IFVERSION") {
			if ifVersion != nil {
				r.fail("IFVERSION is given twice")
			}
			ifVersion = r.ifVersion()
			continue
		}
		r.policyOption(p, words, given, name)
	}
	return p, ifVersion, cmp.Or(r.end(), p.CheckWords())
}

// maxVersion is the largest version that fits an integer reply.
const maxVersion = 1<<63 - 1

// ifVersion reads the value after IFVERSION.
func (r *reader) ifVersion() *uint64 { return new(uint64(r.integer("IFVERSION", 0, maxVersion))) }

// policyOption parses the values of the option name into p. given tracks repeated options.
func (r *reader) policyOption(p *policy.Policy, words []policy.Word, given []bool, name []byte) {
	for i := range words {
		word := &words[i]
		if !equalFold(name, word.Name) {
			continue
		}
		if given[i] && !word.Repeat {
			r.fail("%s is given twice", word.Name)
			return
		}
		given[i] = true
		from := r.next
		for range word.Values {
			r.take(word.Name)
		}
		if r.err == nil {
			r.err = word.Set(p, r.args[from:r.next])
		}
		return
	}
	r.fail("unknown option %s; RL.HELP RL.POLICY.SET lists the options", decide.Quote(name))
}

func policyDelCommand() Command {
	return Command{
		Name: "rl.policy.del", Aliases: []string{"rl.policydel"}, Group: GroupPolicies, Since: "0.1.0",
		Summary:    "Deletes a policy.",
		Complexity: "O(log n) in the policies, plus a Raft commit",
		Flags:      flagWrite | flagNames, Keys: oneKey(), Category: sharedCategory("rl.policy.del"),
		Args:  []Arg{{Name: "name", Type: typeKey}, ifVersionArg()},
		Reply: "1, or 0 if the policy did not exist",
		Help: []string{
			"IFVERSION deletes the policy only if its current version is `version`.",
			"The policy's counts remain. If you create the policy again, it continues from these counts, unless " +
				"you change its option PER. A quota continues only if it counts the same requests in the same windows.",
		},
		Run: runPolicyDel,
	}
}

func runPolicyDel(c *Call) error {
	name, ifVersion, err := c.readDeletion()
	if err != nil {
		return err
	}
	await(c, "RL.POLICY.GET", func(done func(bool, error)) {
		c.ops().DeletePolicy(c.caller(), ops.PolicyRef{Name: name, IfVersion: ifVersion}, ops.MissingIsFine(done))
	}, func(existed bool) {
		c.W.Int(bit(existed))
	})
	return nil
}

// readDeletion parses a name and an optional IFVERSION.
func (c *Call) readDeletion() (name string, ifVersion *uint64, err error) {
	r := c.reader()
	name = string(r.take("name"))
	if r.more() && r.option("IFVERSION") != "" {
		ifVersion = r.ifVersion()
	}
	if err := r.end(); err != nil {
		return "", nil, c.logRefusal(c.entry, err)
	}
	return name, ifVersion, nil
}
