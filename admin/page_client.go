package admin

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/rlserver/rlserver/internal/activity"
	"github.com/rlserver/rlserver/internal/adminapi"
	"github.com/rlserver/rlserver/internal/bucketname"
	"github.com/rlserver/rlserver/internal/display"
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
	Bucket    bucketname.Name // optional; its type is internal and may change
	Decision  limit.Decision
	Penalized bool // the client exceeded the limit, and the policy's penalty has not ended
	Unknown   bool // the bucket's owner did not answer, so Decision is not valid
	Unmatched bool // the policy applies only to other requests of the client
}

// clientPanel is the section of the status page that explains a subject.
type clientPanel struct {
	adminapi.Explanation

	Err     string // why the subject cannot be explained
	inquiry *inquiry

	BlockURL, UnblockURL, ResetURL string // empty unless the visitor may use the route
	Resets                         resetOffers
}

// newClientPanel explains q, which is the search of r. typedKey says that r had the client's API key instead.
func (s *Server) newClientPanel(r *http.Request, q search, typedKey bool, report *activity.Report) *clientPanel {
	visitor := visitorOf(r)
	found, err := s.newInquiry(q, "", visitor)
	if err == nil {
		found.typedKey = typedKey
		found.byForm = true
		err = found.find(r.Context(), report)
	}
	if err != nil {
		name := display.Readable(cmp.Or(q.Client, q.Key, q.Range, q.List, q.Policy))
		return &clientPanel{Explanation: adminapi.Explanation{Name: name}, Err: err.Error()}
	}
	p := &clientPanel{Explanation: found.explanation(), inquiry: found}
	urlIfAllowed := func(command, route string) string {
		if !visitor.runs(command, visitor.Role >= RoleAdmin) {
			return ""
		}
		return q.url(route)
	}
	p.BlockURL = urlIfAllowed("rl.policy.set", adminapi.BlockPath)
	p.UnblockURL = urlIfAllowed("rl.policy.del", adminapi.UnblockPath)
	if p.ResetURL = urlIfAllowed("rl.reset", adminapi.ResetPath); p.ResetURL != "" && s.refuseOnGateway() == nil {
		p.Resets = found.newResetOffers(r, q)
	}
	return p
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

// resultOf describes the action that redirected to r, or returns "". Anyone can write a link, so the
// query only selects among fixed texts and known names.
func resultOf(r *http.Request, panel *clientPanel) string {
	if panel.inquiry == nil {
		return ""
	}
	panel.inquiry.readRefilled(r.URL.Query())
	n, _ := strconv.ParseUint(r.URL.Query().Get("n"), 10, 32) // 0 if it is not a number
	return strings.Join(panel.inquiry.result(r.URL.Query().Get("done"), int64(n)), " ")
}

// blockList is the status page's table of current blocks.
type blockList struct {
	Rows []blockRow
	More int // blocks that are not shown
}

type blockRow struct {
	Who, Link, Policy string // Link is empty unless the block is a list, or for one client or range
	Left, End         string // empty for a permanent block
}

// isSecondHalf reports whether rule is the ATTR half of a block whose CLIENT half is listed.
func isSecondHalf(rule *policy.Rule, policies *policy.View, visitor Visitor) bool {
	for second, first := range map[string]string{addressBlock: clientBlock, addressListBlock: clientListBlock} {
		if name, ok := strings.CutPrefix(rule.Name, second); ok {
			other := policies.Get(first + name)
			return other != nil && other.Blocks() && other.Mode == rule.Mode && other.Expires == rule.Expires &&
				visitor.seesPolicy(other)
		}
	}
	return false
}

// newBlockList lists the topShown newest blocks that the visitor may see.
func newBlockList(policies *policy.View, now int64, visitor Visitor) (list blockList) {
	var blocks []*policy.Rule
	for rule := range policies.From("") {
		if isBlock(rule, now) && visitor.seesPolicy(rule) && !isSecondHalf(rule, policies, visitor) {
			blocks = append(blocks, rule)
		}
	}
	slices.SortStableFunc(blocks, func(a, b *policy.Rule) int { return cmp.Compare(b.Version, a.Version) })
	for _, rule := range blocks[:min(len(blocks), topShown)] {
		row := blockRow{Who: display.Readable(cmp.Or(display.Conditions(rule), "all requests")), Policy: display.Readable(rule.Name)}
		if subject := subjectOfBlock(rule); !subject.empty() {
			row.Who, row.Link = strings.TrimPrefix(row.Who, "CLIENT "), subject.url("/")
		}
		if rule.Expires != 0 {
			row.Left, row.End = display.Wait((rule.Expires-now)/1e6), display.Time(rule.Expires)
		}
		list.Rows = append(list.Rows, row)
	}
	list.More = len(blocks) - len(list.Rows)
	return list
}
