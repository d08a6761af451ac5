package admin

import (
	"fmt"
	"strings"

	"github.com/rlserver/rlserver/ops"
	"github.com/rlserver/rlserver/ops/adminapi"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/report/display"
)

// warningsShown is the most warnings about policies that the status lists.
const warningsShown = 10

// cachedWarnings holds the warnings about one set of policies, because the page asks for them with each refresh.
type cachedWarnings struct {
	newest   uint64 // every change of the set changes this or count
	count    int
	warnings []policy.Warning
}

// visibleLimits is what one caller may learn about the policies.
type visibleLimits struct {
	caller   ops.Caller
	policies *policy.View
	warnings []policy.Warning // none unless the caller sees all policies, because they can name any client
}

func (s *Server) limitsFor(caller ops.Caller) visibleLimits {
	view := s.ops.View()
	limits := visibleLimits{caller: caller, policies: view}
	if !caller.Sees("") || !caller.Runs("rl.policy.list") {
		return limits
	}
	cached := s.warnings.Load()
	if cached == nil || cached.newest != view.Newest() || cached.count != view.Len() {
		cached = &cachedWarnings{newest: view.Newest(), count: view.Len(), warnings: view.StoredWarnings()}
		s.warnings.Store(cached)
	}
	limits.warnings = cached.warnings
	return limits
}

// judgePolicies adds a note for each warning, because RL.POLICY.SET cannot tell its caller of any.
func (f *findings) judgePolicies(warnings []policy.Warning) {
	note := func(problem, action string) {
		*f = append(*f, adminapi.Finding{Topic: adminapi.TopicServer, Note: true, Problem: problem, Action: action})
	}
	for _, w := range warnings[:min(len(warnings), warningsShown)] {
		note(fmt.Sprintf("Policy %s may not work as intended: %s", display.Readable(w.Policy), asSentence(w.Text)),
			"Correct the policy. rlserver policies list shows whether it applies.")
	}
	if more := len(warnings) - warningsShown; more > 0 {
		note("The policies have "+display.Plural(more, "more warning")+".", "Read them with rlserver policies list.")
	}
}

// asSentence ends the text of a warning. That is printable, because policies are.
func asSentence(text string) string {
	if strings.HasSuffix(text, "?") {
		return text
	}
	return text + "."
}
