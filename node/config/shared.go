package config

// Shared returns the values of the flags that should agree with those of the other nodes, by name. rlserver status
// compares them. The values go to other nodes, so none may be a secret. They are read without a lock, so none may
// be tunable.
func (c *Config) Shared() map[string]string {
	names := []string{"on-error", "max-key", "max-log", "raft-multiplier", "trust-clock"}
	if !c.Cluster.IsGateway() { // only the members must agree on these
		names = append(names, "voters", "auto-replace", "auto-remove", "auto-drain", "redirect", "sync", "anonymous-proxies")
	}
	values := map[string]string{}
	for _, name := range names {
		values[name] = c.flagSet.Lookup(name).Value.String()
	}
	return values
}
