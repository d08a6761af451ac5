package admin

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/rlserver/rlserver/internal/activity"
	"github.com/rlserver/rlserver/internal/address"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// Clients explains and resets the buckets of a client, on whichever nodes own them. Its methods
// must be safe for concurrent use and return within a bounded time.
type Clients interface {
	// Explain returns what each matching policy would do with the request now. It charges nothing.
	Explain(ctx context.Context, about *policy.Request) ([]Explained, error)
	// ResetClient fills the buckets of all matching policies, and returns how many were not full.
	ResetClient(ctx context.Context, about *policy.Request) (int64, error)
}

// Explained is what one policy would do with a request.
type Explained struct {
	Rule      *policy.Rule
	Decision  limit.Decision
	Penalized bool // the client exceeded the limit, and the policy's penalty has not ended
	Unknown   bool // the bucket's owner did not answer, so Decision is not valid
	Unmatched bool // the policy applies only to other requests of the client
}

// clientPanel is the section of the status page that explains one client.
type clientPanel struct {
	Name     string
	Padded   bool   // the name starts or ends with a space, which is easy to overlook
	Note     string // how a name that is an address was read
	Err      string // why the client cannot be explained
	Verdict  string
	Denied   bool
	Rows     []explainedRow
	Record   []recordRow
	KeyCount string // recent denials of the RL.ALLOW key with this name; empty if there are none

	BlockURL, UnblockURL, ResetURL string // empty unless the visitor may change this client

	liftedBy    string // an exemption that lifts the client's block from the status page
	sharedBlock string // a block that denies the client and others
}

type explainedRow struct {
	Name, Rule, State, Left, Again string
	Shadow, Denied, Unmatched      bool
}

func (s *Server) newClientPanel(ctx context.Context, q search, visitor Visitor, report *activity.Report) *clientPanel {
	p := &clientPanel{Name: readable(q.Client), Padded: strings.TrimSpace(q.Client) != q.Client}
	req, err := q.request(visitor)
	if err != nil {
		p.Err = err.Error()
		return p
	}
	p.Note = addressNote(q.Client, req)
	if visitor.Role >= RoleAdmin {
		p.BlockURL, p.UnblockURL, p.ResetURL = q.url(clientPath+"block"), q.url(clientPath+"unblock"), q.url(clientPath+"reset")
	}
	if i := slices.IndexFunc(report.DeniedKeys, func(t activity.Top) bool { return t.Bucket == q.Client }); i >= 0 {
		p.KeyCount = formatCount(report.DeniedKeys[i].Count)
	}
	view := s.cfg.Policies.View()
	p.Record = recordRows(view.Records(), string(req.Client), s.cfg.Now())
	all, err := s.cfg.Clients.Explain(ctx, req)
	if err != nil {
		p.Err = err.Error()
		return p
	}
	all = withoutLifted(all)
	name, _ := blockName(view, string(req.Client))
	block := view.Get(name)
	for _, e := range all {
		p.Rows = append(p.Rows, newExplainedRow(e, visitor))
		switch {
		case block != nil && e.Rule.Lifts(block):
			p.liftedBy = readable(e.Rule.Name)
		case isBlock(e.Rule, s.cfg.Now()) && !forClient(e.Rule, req):
			p.sharedBlock = readable(e.Rule.Name)
		}
	}
	p.Verdict, p.Denied = verdict(all)
	return p
}

// withoutLifted leaves out the policies for other requests that an exemption lifts on all endpoints.
func withoutLifted(all []Explained) []Explained {
	return slices.DeleteFunc(slices.Clone(all), func(other Explained) bool {
		return other.Unmatched && slices.ContainsFunc(all, func(e Explained) bool {
			return e.Rule.Lifts(other.Rule) && e.Rule.EndpointValues() == nil
		})
	})
}

// addressNote says how the search for name became req, or returns "" if that needs no words.
func addressNote(name string, req *policy.Request) string {
	if name != string(req.Client) {
		return "As in forward-auth, this address counts as the client " + string(req.Client) +
			". For a client with exactly this name, add the attribute address=" + name + "."
	}
	if network, ok := address.ParseRange(name); ok && !network.IsSingleIP() {
		return "This name is a network. To see the policies for only a part of it, search for a full address."
	}
	return ""
}

// verdict sums up what would happen to the client's next request.
func verdict(all []Explained) (text string, denied bool) {
	var (
		waitMS                    int64
		blocked, unknown, forever bool
		matched, deniesOthers     bool
		limited                   bool // a matching policy is enforced, and is no exemption
		exempt                    bool
	)
	for _, e := range all {
		matched = matched || !e.Unmatched
		limited = limited || !e.Unmatched && !e.Rule.Exempt && e.Rule.Mode != policy.Shadow
		switch {
		case e.Rule.Exempt:
			exempt = true
		case e.Rule.Mode == policy.Shadow:
		case e.Unknown:
			unknown = true
		case e.Unmatched:
			deniesOthers = deniesOthers || e.Decision.Allowed == 0
		case e.Decision.Allowed == 0:
			denied, blocked = true, blocked || e.Rule.Blocks()
			waitMS, forever = max(waitMS, e.Decision.WaitMS), forever || e.Decision.WaitMS < 0
		}
	}
	switch {
	case len(all) == 0:
		return "No policy matches. If a policy needs a tier, an endpoint or attributes, add them to the search.", false
	case blocked && forever:
		return "Blocked until the block is removed.", true
	case blocked:
		return "Blocked. Passes again in " + formatWait(waitMS) + ".", true
	case forever:
		return "Denied. Waiting does not help.", true
	case denied:
		return "Denied. Passes again in " + formatWait(waitMS) + ".", true
	case deniesOthers:
		return "Denied for some requests, depending on their tier, endpoint or attributes.", true
	case unknown:
		return "Unknown: the owner of a bucket did not answer.", false
	case exempt && !limited:
		return "Exempt. The next request passes.", false
	case !matched:
		return "Not denied. These policies need a tier, an endpoint or attributes.", false
	}
	return "The next request passes.", false
}

func newExplainedRow(e Explained, visitor Visitor) explainedRow {
	d := e.Decision
	row := explainedRow{
		Name: readable(e.Rule.Name), Rule: readable(describeRule(e.Rule)),
		Shadow: e.Rule.Mode == policy.Shadow, Unmatched: e.Unmatched,
		State: "allows", Left: formatCount(d.Remaining) + " of " + formatCount(d.Limit), Again: "now",
	}
	if !visitor.seesPolicy(e.Rule) {
		row.Rule = readable(describeLimit(e.Rule)) + "; for this and other clients"
	}
	if e.Rule.Exempt {
		row.State, row.Left = "exempt", "–"
		return row
	}
	if e.Unknown {
		row.State, row.Left, row.Again = "owner did not answer", "–", "–"
		return row
	}
	if d.Allowed != 0 {
		return row
	}
	row.Denied, row.Again = !row.Shadow, "in "+formatWait(d.WaitMS)
	if d.WaitMS < 0 {
		row.Again = "never"
	}
	switch {
	case row.Shadow:
		row.State = "would deny"
	case e.Rule.Blocks():
		row.State, row.Left = "blocks", "–"
	case e.Penalized:
		row.State = "penalty"
	default:
		row.State = "denies"
	}
	return row
}

// formatWait formats a wait in milliseconds, rounded up to whole seconds.
func formatWait(ms int64) string { return formatDuration(time.Duration((ms+999)/1000) * time.Second) }

// blockList is the status page's table of current blocks.
type blockList struct {
	Rows []blockRow
	More int // blocks that are not shown
}

type blockRow struct {
	Who, Link, Policy string // Link is empty unless the block is for one client
	Left, End         string // empty for a permanent block
}

// newBlockList lists the topShown newest blocks that the visitor may see.
func newBlockList(policies *policy.View, now int64, visitor Visitor) (list blockList) {
	var blocks []*policy.Rule
	for rule := range policies.From("") {
		if isBlock(rule, now) && visitor.seesPolicy(rule) {
			blocks = append(blocks, rule)
		}
	}
	slices.SortStableFunc(blocks, func(a, b *policy.Rule) int { return cmp.Compare(b.Version, a.Version) })
	for _, rule := range blocks[:min(len(blocks), topShown)] {
		row := blockRow{Who: readable(cmp.Or(describeMatch(rule), "all requests")), Policy: readable(rule.Name)}
		if forOneClient(rule) {
			row.Who, row.Link = strings.TrimPrefix(row.Who, "CLIENT "), searchFor(rule.Client, rule, "").url("/")
		}
		if rule.Expires != 0 {
			row.Left, row.End = formatWait((rule.Expires-now)/1e6), formatTime(rule.Expires)
		}
		list.Rows = append(list.Rows, row)
	}
	list.More = len(blocks) - len(list.Rows)
	return list
}
