package activity

// Top is a bucket and its number of requests in the last one to two minutes.
type Top struct {
	Policy string // envoy:DOMAIN for the rules of a domain; empty for a key of RL.ALLOW
	Bucket string // the client, the name=value pairs of the policy's PER or of a descriptor, or the key of RL.ALLOW
	Client string // empty unless the policy counts by client
	Count  int64  // an estimate
	Shadow bool   // the bucket belongs to a domain's rule in shadow mode
}

// PolicyRate holds the requests per second of one policy, over about the last ten seconds.
type PolicyRate struct {
	Name                      string
	Asked, Denied             float64
	ShadowAsked, ShadowDenied float64 // as a shadow policy
}

// RuleRate holds the requests per second of one rule of an Envoy domain.
type RuleRate struct {
	Domain, Rule  string
	Asked, Denied float64
	Shadow        bool // the rule is in shadow mode, so Denied counts what it would have denied
}

// Report is the recent traffic of one or more nodes. Its lists start with the highest counts.
type Report struct {
	Nodes   []string // the members and gateways whose traffic is included
	Missing []string // the members and gateways that did not report in time
	Health  []Health // of those Nodes that send it, members first

	Allowed, Denied float64 // all decisions per second
	Fallbacks       float64 // per second
	Policies        []PolicyRate
	Rules           []RuleRate

	MostDenied, MostAsked []Top // buckets of policies and of Envoy's rules
	DeniedKeys, AskedKeys []Top // keys of RL.ALLOW
}
