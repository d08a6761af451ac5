package config

import (
	"fmt"
	"io"
	"log/slog"
	"slices"
)

const secretFlagWarning = "a secret on the command line can be read by everybody on this machine"

// warnings lists probable mistakes in a valid configuration.
func (c *Config) warnings() []string {
	all := slices.Concat(c.userList.warnings, c.Cluster.secretWarnings())
	usesFile := false
	for _, line := range c.lines {
		usesFile = usesFile || !line.variable
	}
	if file := c.flagSet.Lookup("config").Value.String(); file != "" && !usesFile {
		all = append(all, file+" has no effect: it is empty, or flags and variables override all its settings")
	}
	if dir := c.Cluster.Dir; dir != trimLine(dir) {
		all = append(all, fmt.Sprintf("the data directory %q has a line end or byte order mark in its name; "+
			"stop the server and rename it", dir))
	}
	if c.AnonymousProxies && !c.userList.users.Protected() {
		all = append(all, "--anonymous-proxies restricts nobody, because the user default needs no password")
	}
	if c.Cluster.IsMember() && c.Addr+c.Cluster.AnnounceAddr == "" && isWildcard(c.TLSAddr) {
		all = append(all, "--tls-addr "+c.TLSAddr+" is a wildcard address, which Redis Cluster clients cannot connect to; give --announce-addr")
	}
	var damage []error
	if c.certs != nil {
		damage = c.certs.loaded.damage
	}
	if c.Cluster.certs != nil {
		damage = slices.Concat(damage, c.Cluster.certs.loaded.damage)
	}
	for _, err := range damage {
		all = append(all, err.Error())
	}
	for _, name := range c.emptyEnv {
		all = append(all, name+" has no value and is ignored; give it a value or unset it")
	}
	return all
}

// accessFlags returns the settings that can restrict access.
func accessFlags() []string {
	return []string{"config", "password", "password-file", "admin-password", "admin-password-file", "acl-file", "tls-ca"}
}

// findEmptyEnv returns the names of environment variables, such as RLSERVER_PASSWORD, that were
// probably meant to restrict access but are ignored because they are empty.
func (c *Config) findEmptyEnv(lookupEnv func(string) (string, bool)) (names []string) {
	for _, name := range accessFlags() {
		if value, present := lookupEnv(EnvName(name)); present && value == "" && !c.IsSet(name) {
			names = append(names, EnvName(name))
		}
	}
	return names
}

// PrintCheck prints the result of `rlserver check` for a valid configuration.
func (c *Config) PrintCheck(stdout, stderr io.Writer) {
	for _, name := range c.secretFlags {
		fmt.Fprintf(stderr, "warning: %s; use %s-file\n", secretFlagWarning, name)
	}
	for _, warning := range c.warnings() {
		fmt.Fprintln(stderr, "warning:", warning)
	}
	fmt.Fprintf(stdout, "the configuration is ok (mode: %s, access: %s)\n", c.Cluster.Mode(), c.AccessMode())
}

// LogWarnings logs probable mistakes. It must not run concurrently with Tune or with
// the reload of a certificate.
func (c *Config) LogWarnings(log *slog.Logger) {
	for _, name := range c.secretFlags {
		log.Warn(secretFlagWarning, "flag", name, "remedy", name+"-file")
	}
	for _, warning := range c.warnings() {
		LogWarning(log, warning)
	}
	c.warnOfFileLimit(log)
}

// LogWarning logs one probable mistake in the settings.
func LogWarning(log *slog.Logger, warning string) {
	log.Warn("a setting may not work as intended", "warning", warning)
}
