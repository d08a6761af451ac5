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
