package cli

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/rlserver/rlserver/node/config"
)

// flagsWithVariables returns the flags of the connection that the environment can set.
func flagsWithVariables() []string {
	return []string{"url", "user", "password-file", "ca", "cert", "key"}
}

func variableOf(flag string) string { return config.EnvName("cli-" + flag) }

// readVariables gives the flags that were not on the command line the values of their variables.
func (c *call) readVariables() error {
	for _, name := range flagsWithVariables() {
		if value := strings.TrimSpace(c.getenv(variableOf(name))); value != "" && !c.isSet(name) {
			_ = c.flags.Lookup(name).Value.Set(value) // they take any string
			c.variables = append(c.variables, name)
		}
	}
	if c.fromVariable("password-file") && c.getenv(config.CommandPasswordVariable) != "" {
		return fmt.Errorf("%s and %s are both set: unset one of them", config.CommandPasswordVariable, variableOf("password-file"))
	}
	return nil
}

func (c *call) fromVariable(flag string) bool { return slices.Contains(c.variables, flag) }

// isGiven reports whether the command line or a variable has set a flag.
func (c *call) isGiven(flag string) bool { return c.isSet(flag) || c.fromVariable(flag) }

// nameVariables adds a line to err for each flag that it speaks of, and whose value came from a variable.
func (c *call) nameVariables(err error) error {
	if err == nil {
		return nil
	}
	named := regexp.MustCompile(`--[a-z-]+`).FindAllString(err.Error(), -1)
	for _, name := range c.variables {
		if slices.Contains(named, "--"+name) {
			err = fmt.Errorf("%w\n--%s is set by %s", err, name, variableOf(name))
		}
	}
	return err
}
