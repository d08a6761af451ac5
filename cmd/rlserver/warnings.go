package main

import (
	"fmt"
	"io"
	"log/slog"
	"os"
	"slices"

	"github.com/rlserver/rlserver/policy"
)

const typedSecretWarning = "a secret on the command line can be read by everybody on this machine"

// warnings lists probable mistakes in a valid configuration. Call it before the
// reloader starts, because the reloader changes the certificates.
func (c *config) warnings() []string {
	all := slices.Concat(c.roster.warnings, c.cluster.warnings)
	if file := c.set.Lookup("config").Value.String(); file != "" && len(c.lines) == 0 {
		all = append(all, file+" has no effect: it is empty, or flags and variables override all its settings")
	}
	var damage []error
	if c.certs != nil {
		damage = c.certs.loaded.damage
	}
	if c.cluster.certs != nil {
		damage = slices.Concat(damage, c.cluster.certs.loaded.damage)
	}
	for _, err := range damage {
		all = append(all, err.Error())
	}
	for _, name := range []string{"config", "password", "password-file", "admin-password", "admin-password-file", "acl-file", "tls-ca"} {
		if value, present := os.LookupEnv(environment(name)); present && value == "" && !c.isSet(name) {
			all = append(all, environment(name)+" has no value and is ignored; give it a value or unset it")
		}
	}
	return all
}

// printCheck prints the result of `rlserver check` for a valid configuration.
func printCheck(c *config, stdout, stderr io.Writer) {
	for _, name := range c.typedSecrets {
		fmt.Fprintf(stderr, "warning: %s; use %s-file\n", typedSecretWarning, name)
	}
	for _, warning := range c.warnings() {
		fmt.Fprintln(stderr, "warning:", warning)
	}
	fmt.Fprintf(stdout, "the configuration is ok (mode: %s, access: %s)\n", c.cluster.mode(), c.describeAccess())
}

func (c *config) logWarnings(log *slog.Logger) {
	for _, name := range c.typedSecrets {
		log.Warn(typedSecretWarning, "flag", name, "remedy", name+"-file")
	}
	for _, warning := range c.warnings() {
		warnOfSetting(log, warning)
	}
}

func warnOfSetting(log *slog.Logger, warning string) {
	log.Warn("a setting may not do what is meant", "warning", warning)
}

// warnOfPolicies logs the warnings about stored policies.
func warnOfPolicies(view *policy.View, log *slog.Logger) {
	for rule := range view.From("") {
		for _, warning := range rule.Warnings() {
			warnOfPolicy(log, rule.Name, warning.Text)
		}
	}
}

func warnOfPolicy(log *slog.Logger, name, warning string) {
	log.Warn("a policy may not do what is meant", "policy", oneLine(name), "warning", warning)
}
