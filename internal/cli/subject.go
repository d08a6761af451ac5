package cli

import (
	"errors"
	"flag"
	"fmt"
	"net/url"
	"regexp"
	"strings"
	"unicode/utf8"

	"github.com/rlserver/rlserver/internal/address"
	"github.com/rlserver/rlserver/internal/adminapi"
	"github.com/rlserver/rlserver/internal/input"
)

// subjectFlags holds the flags that say whom explain, block, unblock and reset are about.
type subjectFlags struct {
	adminapi.Subject

	query string
}

// register adds the flags that name one subject.
func (s *subjectFlags) register(fs *flag.FlagSet) {
	fs.StringVar(&s.Client, "client", "", "in place of WHO: a client's `name`, even if it looks like a range")
	fs.StringVar(&s.Range, "range", "", "in place of WHO: an address or a CIDR `range`")
	fs.StringVar(&s.query, "query", "", "in place of WHO: the `query` of a link on the status page, which can "+
		"hold any bytes")
	fs.StringVar(&s.Policy, "policy", "", "the `policy` of --bucket, or envoy:DOMAIN")
	fs.StringVar(&s.Bucket, "bucket", "", "in place of WHO: one `bucket` of --policy; without --policy, a key of RL.ALLOW")
}

// registerRequest adds the flags that describe a client's request.
func (s *subjectFlags) registerRequest(fs *flag.FlagSet) {
	fs.StringVar(&s.Tier, "tier", "", "the `tier` of the client's request")
	fs.StringVar(&s.Endpoint, "endpoint", "", "the `endpoint` of the client's request, such as 'POST /login'")
	fs.Func("attr", "an attribute of the client's request, as `name=value`; may be repeated", func(pair string) error {
		if !strings.Contains(pair, "=") || strings.Contains(pair, " ") {
			return errors.New("want name=value without spaces")
		}
		s.Attrs = strings.TrimSpace(s.Attrs + " " + pair)
		return nil
	})
}

// subject combines the flags with the argument WHO. It reports false unless they name exactly one subject.
func (s *subjectFlags) subject(words []string) (_ adminapi.Subject, ok bool) {
	given := len(words)
	for _, value := range []string{s.Client, s.Range, s.List, s.query} {
		if value != "" {
			given++
		}
	}
	about := s.Subject
	switch {
	case given > 1:
		return about, false
	case s.query != "":
		query, err := url.ParseQuery(s.query)
		if err != nil || about != (adminapi.Subject{}) {
			return about, false
		}
		about = adminapi.SubjectOf(query)
	case s.Bucket != "" && s.Policy == "" && given == 0:
		about.Key = about.Bucket
		about.Bucket = ""
	case len(words) == 0:
	case isRange(words[0]):
		about.Range = words[0]
	default:
		about.Client = words[0]
	}
	return about, given > 0 && !about.Empty() || s.Bucket != ""
}

// likeIPv4 also matches what is wrongly written, such as 192.0.2.300, 192.0.2.* or 192.0.2.1-192.0.2.9.
var likeIPv4 = regexp.MustCompile(`^\d{1,3}\.\d{1,3}\.[\d*]{1,3}\.[-\d.*/]+$`)

// isRange reports whether WHO means a range. That includes an address or a range with a mistake, which the
// server should refuse and not take for a client.
func isRange(who string) bool {
	first, _, hasSlash := strings.Cut(who, "/")
	if _, isAddress := address.ParseRange(first); isAddress {
		return hasSlash
	}
	return likeIPv4.MatchString(who)
}

// argumentsFor returns the arguments, quoted for a shell, that name the same subject as a query.
func argumentsFor(query string) string {
	values, _ := url.ParseQuery(query) // it is from the server
	s := adminapi.SubjectOf(values)
	all := strings.Join([]string{s.Client, s.Policy, s.Bucket, s.Key}, " ")
	if !utf8.ValidString(all) || input.Visible(all) != all || s.Tier+s.Endpoint+s.Attrs != "" {
		return "--query " + shellQuote(query)
	}
	if s.Client != "" && s.Client == s.Bucket {
		s = adminapi.Subject{Client: s.Client} // it finds this bucket, among the client's others
	}
	var words []string
	for _, f := range []struct{ name, value string }{
		{"client", s.Client}, {"policy", s.Policy}, {"bucket", s.Bucket + s.Key}, {"range", s.Range}, {"list", s.List},
	} {
		switch {
		case f.value == "":
		case strings.HasPrefix(f.value, "-"):
			words = append(words, fmt.Sprintf("--%s=%s", f.name, shellQuote(f.value)))
		case f.name == "client" && !isRange(f.value): // a visitor may call itself 0.0.0.0/0
			words = append(words, shellQuote(f.value))
		default:
			words = append(words, "--"+f.name, shellQuote(f.value))
		}
	}
	return strings.Join(words, " ")
}

var plainWord = regexp.MustCompile(`^[\pL\pN_./-][\pL\pN_./:@=+,-]*$`)

func shellQuote(word string) string {
	if plainWord.MatchString(word) {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}
