// Package httplimit limits the requests of an HTTP server, tells clients what is
// left, and has an HTTP client obey what it is told.
package httplimit

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/rlserver/rlserver/client"
	"github.com/rlserver/rlserver/client/internal/nested"
)

// Rule says what is asked about a request. The zero Rule leaves all to the
// server's policies, and counts by address.
type Rule struct {
	// Key says who is limited; nil: Address of the peer. Requests for which it
	// finds nothing share one key.
	Key Key

	// Limit is the rule; zero: the server's policies decide, about the client that
	// Key says, Tier, Endpoint and Attrs.
	Limit client.Limit
	Tier  Key
	// Endpoint is what policies compare their ENDPOINT with; nil: "METHOD /path",
	// decoded, and GET for HEAD, as http.ServeMux routes. Where another router reads
	// paths otherwise, it must say what that goes by. One of more than 2,048 bytes is
	// answered with status 414.
	Endpoint Key
	Attrs    func(*http.Request) []client.Attr // that policies name in ATTR or PER

	// Name is what the answers call Limit; "": default. A policy has its own.
	// Rules with a Limit and the same Name share the bucket of a Key. Rules without
	// a Name do so too, unless one is nested in the other.
	Name string

	Cost    func(*http.Request) int64 // nil: 1
	Options []client.Option           // of every call

	// Denied answers what may not pass, behind the fields that say why; nil: status
	// 429 and a problem+json.
	Denied http.Handler
	// Failed is told why there was no decision: the arguments are wrong, or no
	// server answered and the fallback is client.Fail. Such a request is answered
	// with status 500 or 503.
	Failed func(*http.Request, error)
}

// Middleware lets through what the rule allows. Where the limit is a leaky bucket,
// a request waits for its turn, as long as its client does.
func Middleware(limiter *client.Client, rule Rule) func(http.Handler) http.Handler {
	if rule.Key == nil {
		rule.Key = Address(Proxies{})
	}
	if rule.Endpoint == nil {
		rule.Endpoint = endpoint
	}
	if rule.Denied == nil {
		rule.Denied = http.HandlerFunc(tooMany)
	}
	return func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			inner, key := rule.key(r)
			decision, err := rule.decide(limiter, r, key)
			if err != nil {
				rule.fail(w, r, err)
				return
			}
			if decision.Policy == "" {
				decision.Policy = cmp.Or(rule.Name, "default")
			}
			writeFields(w.Header(), &decision, now())
			switch {
			case !decision.Allowed:
				rule.Denied.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), decisionKey{}, decision)))
			case waitFor(r.Context(), decision.Wait):
				defer copyResults(r, inner)
				serveMerged(next, w, inner)
			default:
				rule.fail(w, r, r.Context().Err())
			}
		})
	}
}

// now reads the time, for the one field that is a date.
func now() time.Time {
	return time.Now() //nolint:forbidigo // a library has no main that could hand it a clock
}

// copyResults updates r with what handlers stored in its copy, inner. Outer
// handlers read the pattern for their metrics, and net/http deletes only the
// uploaded files that it finds in the original request.
func copyResults(r, inner *http.Request) {
	if inner.Pattern != r.Pattern {
		r.Pattern = inner.Pattern
	}
	if inner.MultipartForm != r.MultipartForm {
		r.MultipartForm = inner.MultipartForm
	}
}

// key returns the request for the next handler, and the key to charge.
func (rule *Rule) key(r *http.Request) (*http.Request, string) {
	key := client.BoundedKey(rule.Key(r))
	switch {
	case rule.Limit == (client.Limit{}):
		return r, key
	case rule.Name != "":
		return r, client.BoundedKey(rule.Name + ":" + key)
	default:
		ctx, claimed := nested.Claim(r.Context(), rule, key, rule.Limit)
		return r.WithContext(ctx), claimed
	}
}

func (rule *Rule) decide(limiter *client.Client, r *http.Request, key string) (client.Decision, error) {
	options := rule.Options
	if rule.Cost != nil {
		options = append(options[:len(options):len(options)], client.Cost(rule.Cost(r)))
	}
	if rule.Limit != (client.Limit{}) {
		return limiter.Allow(r.Context(), key, rule.Limit, options...)
	}
	request := client.Request{Client: key, Endpoint: rule.Endpoint(r)}
	if len(request.Endpoint) > maxEndpoint {
		return client.Decision{}, errLongPath
	}
	if rule.Tier != nil {
		request.Tier = bounded(rule.Tier(r))
	}
	if rule.Attrs != nil {
		request.Attrs = slices.Clone(rule.Attrs(r))
		for i := range request.Attrs {
			request.Attrs[i].Value = bounded(request.Attrs[i].Value)
		}
	}
	return limiter.Check(r.Context(), request, options...)
}

// waitFor waits for a turn, and reports false if nobody waits for the answer.
func waitFor(ctx context.Context, turn time.Duration) bool {
	if turn <= 0 {
		return true
	}
	timer := time.NewTimer(turn)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-ctx.Done():
		return false
	}
}

func (rule *Rule) fail(w http.ResponseWriter, r *http.Request, err error) {
	if errors.Is(err, errLongPath) { // its sender's mistake alone
		writeProblem(w, problem{Title: http.StatusText(http.StatusRequestURITooLong), Status: http.StatusRequestURITooLong})
		return
	}
	// Who has gone needs no answer; but who set a deadline may wait for one, and none
	// would be status 200.
	if rule.Failed != nil && r.Context().Err() == nil {
		rule.Failed(r, err)
	}
	status := http.StatusServiceUnavailable
	if errors.Is(err, client.ErrInvalid) {
		status = http.StatusInternalServerError
	} else {
		w.Header().Set("Retry-After", "1")
	}
	writeProblem(w, problem{Title: http.StatusText(status), Status: status})
}

type decisionKey struct{}

// Denial returns the decision that denied a request, for a Rule's own Denied
// handler.
func Denial(r *http.Request) client.Decision {
	decision, _ := r.Context().Value(decisionKey{}).(client.Decision)
	return decision
}

// problem is an answer as RFC 9457 has it.
type problem struct {
	Type     string   `json:"type,omitempty"`
	Title    string   `json:"title"`
	Status   int      `json:"status"`
	Detail   string   `json:"detail,omitempty"`
	Violated []string `json:"violated-policies,omitempty"`
}

// tooMany says what was exceeded, with the problem type of the draft that
// writeFields follows.
func tooMany(w http.ResponseWriter, r *http.Request) {
	decision := Denial(r)
	detail := "Come back in " + seconds(decision.Wait) + " s."
	if decision.Wait == client.Never {
		detail = "This request costs more than ever passes at once."
	}
	writeProblem(w, problem{
		Type:     "https://iana.org/assignments/http-problem-types#quota-exceeded",
		Title:    "Too many requests",
		Status:   http.StatusTooManyRequests,
		Detail:   detail,
		Violated: []string{decision.Policy},
	})
}

func writeProblem(w http.ResponseWriter, p problem) {
	body, err := json.Marshal(p)
	if err != nil {
		http.Error(w, p.Title, p.Status)
		return
	}
	w.Header().Set("Content-Type", "application/problem+json")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(p.Status)
	_, _ = w.Write(append(body, '\n')) // who has gone needs no answer
}
