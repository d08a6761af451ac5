package admin

import (
	"cmp"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/rlserver/rlserver/ops"
	"github.com/rlserver/rlserver/ops/adminapi"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/report/activity"
	"github.com/rlserver/rlserver/report/display"
)

// clientPanel is the view of the status page that explains a subject.
type clientPanel struct {
	ops.Panel

	Err     string // why the subject cannot be explained
	Warning string // the note which says that counts may be missing, if any
	URL     string

	BlockURL, UnblockURL, ResetURL, GrantURL, PlanURL string // empty unless the visitor may use the route
}

// newClientPanel explains the search of r.
func (s *Server) newClientPanel(r *http.Request, question ops.Question, report *activity.Report) *clientPanel {
	caller, q := s.caller(r), question.Subject
	panel, err := s.ops.Panel(r.Context(), caller, question, report, panelOptions(r))
	if err != nil {
		panel.Name = display.Readable(cmp.Or(q.Client, q.Key, q.Range, q.List, q.Policy))
		return &clientPanel{Panel: panel, Err: err.Error()}
	}
	urlIfAllowed := func(action ops.Action, subject adminapi.Subject, route string) string {
		if caller.Check(action.Commands()...) != nil {
			return ""
		}
		return subject.URL(route)
	}
	grantee := q
	grantee.Client, grantee.Range = panel.Plan.Client, ""
	customer := adminapi.Subject{Client: panel.Plan.Client} // q may name a policy of the old plan
	return &clientPanel{
		Panel:      panel,
		Warning:    s.ops.MissingNote(),
		URL:        q.URL("/"),
		BlockURL:   urlIfAllowed(ops.Block, q, adminapi.BlockPath),
		UnblockURL: urlIfAllowed(ops.Unblock, q, adminapi.UnblockPath),
		ResetURL:   urlIfAllowed(ops.Reset, q, adminapi.ResetPath),
		GrantURL:   urlIfAllowed(ops.Grant, grantee, grantFormPath),
		PlanURL:    urlIfAllowed(ops.ChangeClient, customer, planFormPath),
	}
}

// Heading returns the kind of the subject with a capital letter.
func (p *clientPanel) Heading() string {
	kind := cmp.Or(p.Kind, "search")
	return strings.ToUpper(kind[:1]) + kind[1:]
}

// Reasons says why actions are not offered.
func (p *clientPanel) Reasons() []string {
	all := []string{p.Unblock.Why, p.Reset.Why, p.Block.Why}
	return slices.Compact(slices.DeleteFunc(all, func(why string) bool { return why == "" }))
}

// Link returns the URL of the page for a row's Query.
func (*clientPanel) Link(query string) string { return "/?" + query }

// resultQuery returns the parameters that tell the page after a form what was done.
func resultQuery(action ops.Action, result *adminapi.ActionResult) string {
	query := fmt.Sprintf("&done=%s&n=%d", url.QueryEscape(string(action)), result.Changed)
	for _, b := range result.Buckets[:min(len(result.Buckets), topShown)] {
		query += "&had=" + url.QueryEscape(fmt.Sprint(b.Used, " ", b.Policy))
	}
	return query
}

// panelOptions reads the result of resultQuery. A failed reset asks for a confirmation again.
func panelOptions(r *http.Request) ops.PanelOptions {
	query := r.URL.Query()
	n, _ := strconv.ParseUint(query.Get("n"), 10, 63) // 0 if it is not a number
	options := ops.PanelOptions{
		Confirm: query.Has("confirm") || r.Method == http.MethodPost && strings.HasSuffix(r.URL.Path, "/reset"),
		Done:    ops.Action(query.Get("done")),
		Changed: int64(n),
	}
	for _, had := range query["had"] {
		number, name, _ := strings.Cut(had, " ")
		if used, err := strconv.ParseInt(number, 10, 64); err == nil {
			options.Refilled = append(options.Refilled, adminapi.RefilledBucket{Policy: name, Used: used})
		}
	}
	return options
}

// topSubject returns the subject that finds exactly the bucket of a row of RL.TOP.
func topSubject(top activity.Top) adminapi.Subject {
	if top.Policy == "" {
		return adminapi.Subject{Key: top.Bucket}
	}
	return adminapi.Subject{Client: top.Client, Policy: top.Policy, Bucket: top.Bucket}
}

func searchOf(r *http.Request) adminapi.Subject {
	s := adminapi.SubjectOf(r.URL.Query())
	s.Endpoint = strings.TrimSpace(s.Endpoint)
	return s
}

// typedKeyParameter tells a refresh that the client was found by a typed API key, which no URL may repeat.
const typedKeyParameter = "typed_key"

// pageSearch is searchOf for the status page, whose search box takes any word. A range stays a client in the
// forms of a client that has such a name, and in their results.
func (s *Server) pageSearch(r *http.Request) ops.Question {
	typed := r.Method != http.MethodPost && r.URL.Path == "/" && !r.URL.Query().Has("done")
	subject, typedKey := s.ops.ReadTyped(s.caller(r), searchOf(r), typed)
	refreshesKey := r.URL.Path == "/live" && r.URL.Query().Has(typedKeyParameter)
	return ops.Question{Subject: subject, TypedKey: typedKey || refreshesKey, ByForm: true}
}

// editable returns the search without the values that a text field cannot hold. A browser would
// change them, and the next search would explain another client.
func editable(s adminapi.Subject) *adminapi.Subject {
	s.Client = cmp.Or(s.Client, s.Range)
	for _, value := range []*string{&s.Client, &s.Tier, &s.Endpoint, &s.Attrs} {
		if display.Readable(*value) != strings.ReplaceAll(*value, `\`, `\\`) {
			*value = ""
		}
	}
	return &s
}

// questionOf reads the subject of a request to the API or of a form.
func questionOf(r *http.Request) (ops.Question, error) {
	key, err := url.QueryUnescape(r.Header.Get(adminapi.KeyHeader))
	subject := searchOf(r)
	switch {
	case err != nil, len(key) > policy.MaxAPIKey:
		err = fmt.Errorf("%s must be a percent-encoded key of at most %d bytes",
			adminapi.KeyHeader, policy.MaxAPIKey)
	case key != "" && subject.Client+subject.Bucket+subject.Key+subject.Range+subject.List != "":
		err = fmt.Errorf("%s stands in place of client, bucket, key, range and list",
			adminapi.KeyHeader)
	}
	return ops.Question{Subject: subject, APIKey: key}, err
}

// findPath is the route to which the status page posts an API key.
const findPath = clientPath + "find"

// findByKey answers the page's form for an API key with a redirect to its client.
func (s *Server) findByKey(w http.ResponseWriter, r *http.Request) {
	r.Body = http.MaxBytesReader(w, r.Body, 4*policy.MaxAPIKey) // percent-encoding triples a byte
	holder, err := s.ops.Holder(s.caller(r), strings.TrimSpace(r.PostFormValue("api_key")))
	if err != nil {
		s.render(w, r, "page.html", err)
		return
	}
	http.Redirect(w, r, adminapi.Subject{Client: holder}.URL("/"), http.StatusSeeOther)
}
