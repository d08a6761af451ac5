package input

import (
	"errors"
	"regexp"
	"strings"
)

// commentMark is what begins a comment in the usual formats.
const commentMark = `(#|//|/\*|;|--|<!--)`

// Generated passwords have all kinds of signs, but no white space. So these patterns want more than a mark or a ${.
var (
	leadingComment = regexp.MustCompile(`^` + commentMark + `.*\s`)
	// bareComment matches such lines as #password and #-----.
	bareComment     = regexp.MustCompile(`^[#;][\pL#;_=*-]*$`)
	trailingComment = regexp.MustCompile(`\s` + commentMark + `|\s\(|#\s`)

	variable = regexp.MustCompile(strings.Join([]string{
		`\$\{[\w.]+([:?-].*)?\}`,                // ${NAME} and ${NAME:-default}
		`\$\(\w+( .*)?\)`,                       // $(NAME) and $(cat file)
		`\{\{.*\}\}|<%.*%>`,                     // Go, Jinja and ERB
		`^(\$\{.*\}|\$\(.*\))$`,                 // any expression, if it is all
		`^\$(env:\w+|[A-Z_][A-Z\d_]*|[a-z_]+)$`, // $NAME
		`^%\w+%$`,                               // Windows
		`^#?\{(\$|env\.)?\w+\}#?$`,              // Caddy, Ruby and Azure
		`^<[\w -]+>$`,                           // <password>, and Go's <no value>
	}, "|"))
)

// CheckSecretValue refuses a password or key that others could guess, because it is a comment or a variable that
// was not replaced. The error does not show it.
func CheckSecretValue(secret string) error {
	switch secret = strings.TrimSpace(secret); {
	case leadingComment.MatchString(secret):
		return errComment
	case variable.MatchString(strings.Trim(secret, `"'`)):
		return errors.New("a variable or placeholder stands in place of the secret; write the secret itself")
	}
	return nil
}

var errComment = errors.New("a comment stands in place of the secret; remove it, " +
	"or choose a secret that begins with a letter or digit")

// CheckSecretLine is CheckSecretValue for a line of a file, where a comment may also follow the secret.
func CheckSecretLine(line string) error {
	if err := CheckSecretValue(line); err != nil {
		return err
	}
	switch line = strings.TrimSpace(line); {
	case bareComment.MatchString(line):
		return errComment
	case trailingComment.MatchString(line):
		return errors.New("a comment follows the secret, and would count as part of it; remove the comment")
	}
	return nil
}
