package config

// sharedFlag is a flag that should have the same value on all members.
type sharedFlag struct {
	name     string
	gateways bool // and on all gateways
}

// sharedFlags lists what rlserver status compares. The values go to other nodes, so none may be a secret. They are
// read without a lock, so none may be tunable.
func sharedFlags() []sharedFlag {
	return []sharedFlag{
		{name: "on-error", gateways: true},
		{name: "max-key", gateways: true},
		{name: "max-log", gateways: true},
		{name: "raft-multiplier", gateways: true},
		{name: "trust-clock", gateways: true},
		{name: "voters"},
		{name: "auto-replace"},
		{name: "auto-remove"},
		{name: "auto-drain"},
		{name: "redirect"},
		{name: "sync"},
		{name: "anonymous-proxies"},
	}
}

// Shared returns the values of the flags that should agree with those of the other nodes, by name.
func (c *Config) Shared() map[string]string {
	values := map[string]string{}
	for _, f := range sharedFlags() {
		if f.gateways || !c.Cluster.IsGateway() {
			values[f.name] = c.flagSet.Lookup(f.name).Value.String()
		}
	}
	return values
}
