package input

import (
	"errors"
	"regexp"
	"strings"
	"unicode/utf8"
)

// commentMark is what begins a comment in the usual formats.
const commentMark = `(#|//|/\*|;|--|<!--)`

// Generated passwords have all kinds of signs, but no white space. So these patterns want more than a mark or a ${.
var (
	leadingComment = regexp.MustCompile(`^` + commentMark + `.*\s`)
	// bareComment matches such lines as #password and #-----.
	bareComment     = regexp.MustCompile(`^[#;][\pL#;_=*-]*$`)
	trailingComment = regexp.MustCompile(`\s` + commentMark + `|\s\(|#\s`)
	commentLine     = regexp.MustCompile(`^($|` + commentMark + `)`)
	// heading takes only a short line with //, because base64 may begin so.
	heading = regexp.MustCompile(`^(#|;|\[|/\*|--|<!--|//.{0,30}$)|\s|:$`)
	// undecodedComment matches a comment in an encoding such as Windows-1251, and one in a million random secrets.
	undecodedComment = regexp.MustCompile(`^(#|;|//)+ [^\x00-\x1f]*$`)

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

// CheckSecretLine is CheckSecretValue for a line of a file, where a comment may also follow the secret. The line may
// be undecoded, and may be random bytes.
func CheckSecretLine(line string) error {
	line = plainLine(line)
	if undecodedComment.MatchString(line) || bareComment.MatchString(line) {
		return errComment
	}
	if !utf8.ValidString(line) { // random bytes often match the other patterns
		return nil
	}
	if err := CheckSecretValue(line); err != nil {
		return err
	}
	if trailingComment.MatchString(line) {
		return errors.New("a comment follows the secret, and would count as part of it; remove the comment")
	}
	return nil
}

// IsBlankOrComment reports whether a later line of a secret's file is surely not meant as a value.
func IsBlankOrComment(line string) bool { return commentLine.MatchString(plainLine(line)) }

// IsHeading reports whether the first line of a secret's file may describe a secret that stands below it.
func IsHeading(line string) bool {
	line = plainLine(line)
	return utf8.ValidString(line) && heading.MatchString(line)
}

// plainLine removes white space around an undecoded line, and what a byte order mark or UTF-16 adds to ASCII.
func plainLine(line string) string {
	for _, start := range []string{mark, markLittle, markBig} {
		line = strings.TrimPrefix(line, start)
	}
	return strings.TrimSpace(strings.ReplaceAll(line, "\x00", ""))
}
