package config

import (
	"fmt"
	"strings"

	"github.com/rlserver/rlserver/internal/base/input"
)

// hidden is the placeholder that is printed instead of a non-empty password.
const hidden = "(hidden)"

// maxSecret is the longest secret in bytes.
const maxSecret = 4096

// secretValue is a flag value that is never printed.
type secretValue string

func (s *secretValue) String() string {
	if s == nil || *s == "" {
		return ""
	}
	return hidden
}

// Type implements pflag.Value.
func (s *secretValue) Type() string { return "password" }

// Set accepts any text, because package pflag would quote a refused value in its error.
func (s *secretValue) Set(text string) error {
	*s = secretValue(text)
	return nil
}

// ParsePassword returns the password that a flag or a variable holds, without a line end or byte order mark.
// The argument where names its source in the error.
func ParsePassword(text, where string) (string, error) {
	password := trimLine(text)
	if err := input.CheckSecretValue(password); err != nil {
		return "", fmt.Errorf("%s: %w", where, err)
	}
	return password, checkLength(password, where)
}

// secretWarnings returns a warning if a secret probably has unintended characters.
func secretWarnings(secret, where string) []string {
	if strings.Trim(secret, " \t\r\n\"'") != secret {
		return []string{where + ": the secret starts or ends with white space or a quote, which counts as part of it"}
	}
	return nil
}

// checkLength refuses a secret that is blank or longer than 4096 bytes (maxSecret). The argument
// where names the secret's source in the error.
func checkLength(secret, where string) error {
	switch {
	case strings.TrimSpace(secret) == "":
		return fmt.Errorf("%s: the password is empty", where)
	case len(secret) > maxSecret:
		return fmt.Errorf("%s: the password has more than %d bytes", where, maxSecret)
	}
	return nil
}
