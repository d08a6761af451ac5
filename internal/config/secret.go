package config

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/rlserver/rlserver/internal/base/input"
)

// hidden is the placeholder that is printed instead of a non-empty password.
const hidden = "(hidden)"

// maxSecret is the longest secret in bytes.
const maxSecret = 4096

// commentMark is what begins a comment in the usual formats. A secret's file has no comments beside a value.
const commentMark = `(#|//|/\*|;|--)`

var (
	commentLine = regexp.MustCompile(`^` + commentMark)
	// A mark alone is no comment, because generated passwords have such characters. They have no white space.
	commentInSecret = regexp.MustCompile(`^\x{feff}?` + commentMark + `.*\s|\s` + commentMark + `|\s\(|#\s`)
)

// secretValue is a flag value that is never printed.
type secretValue string

func (s *secretValue) String() string {
	if s == nil || *s == "" {
		return ""
	}
	return hidden
}

// Set accepts any text, because package flag would quote a refused value in its error.
func (s *secretValue) Set(text string) error {
	*s = secretValue(text)
	return nil
}

// PasswordForms returns the passwords that text from a flag or the environment can mean. The first
// has no line end or byte order mark. If that differs from text, text is the second.
func PasswordForms(text string) []string {
	if trimmed := trimLine(text); trimmed != text && trimmed != "" {
		return []string{trimmed, text}
	}
	return []string{text}
}

// ParsePassword returns the password that a flag or a variable holds, without a line end or byte order mark.
// The argument where names its source in the error.
func ParsePassword(text, where string) (string, error) {
	password := trimLine(text)
	if err := input.CheckSecretValue(password); err != nil {
		return "", fmt.Errorf("%s: %w", where, err)
	}
	return password, CheckSecret(password, where)
}

// firstLine returns the bytes before the first line end.
func firstLine(raw []byte) string {
	line, _, _ := strings.Cut(string(raw), "\n")
	return strings.TrimSuffix(line, "\r")
}

// secretWarnings returns a warning if a secret probably has unintended characters.
func secretWarnings(secret, where string) []string {
	switch {
	case strings.Trim(secret, " \t\r\n\"'") != secret:
		return []string{where + ": the secret starts or ends with white space or a quote, which counts as part of it"}
	case input.IsTemplate(secret):
		return []string{where + ": the secret looks like a template variable that was not replaced"}
	case commentInSecret.MatchString(secret):
		return []string{where + ": the secret seems to have a comment, which counts as part of it"}
	}
	return nil
}

// CheckSecret refuses a secret that is blank or longer than 4096 bytes (maxSecret). The argument
// where names the secret's source in the error.
func CheckSecret(secret, where string) error {
	switch {
	case strings.TrimSpace(secret) == "":
		return fmt.Errorf("%s: the password is empty", where)
	case len(secret) > maxSecret:
		return fmt.Errorf("%s: the password has more than %d bytes", where, maxSecret)
	}
	return nil
}
