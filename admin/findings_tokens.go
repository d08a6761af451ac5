package admin

import (
	"fmt"

	"github.com/rlserver/rlserver/ops/adminapi"
	"github.com/rlserver/rlserver/report/activity"
	"github.com/rlserver/rlserver/report/display"
)

// Rejected tokens are reported from this number in a minute, if they are also this fraction of a node's tokens.
const (
	manyRejected     = 10
	rejectedFraction = 0.9
)

// judgeTokens reports a node that counts signed-in users by their addresses, or that soon may.
func (f *findings) judgeTokens(name string, h *activity.Health) {
	const checkProvider = "Check --jwks, and that this machine reaches the provider."
	keysError := display.Readable(h.Tokens.FetchError)
	if keysError != "" && !h.Tokens.HasKeys {
		f.add(adminapi.TopicServer, name, "has no keys for tokens, so signed-in users count by their addresses: "+keysError, checkProvider)
		return
	}
	if keysError != "" {
		f.note(adminapi.TopicServer, name, "cannot fetch the keys for tokens, and uses the last ones: "+keysError, checkProvider)
	}
	rejected, all := h.Recent.RejectedTokens, h.Recent.RejectedTokens+h.Recent.AcceptedTokens
	if rejected >= manyRejected && float64(rejected) >= rejectedFraction*float64(all) {
		problem := fmt.Sprintf("has rejected %s of %s tokens in the last minute, the latest because %s",
			display.Count(rejected), display.Count(all), display.Readable(h.Tokens.Rejection))
		f.add(adminapi.TopicServer, name, problem,
			"These visitors count by their addresses. Unless their tokens are forged or old, correct the setting.")
	}
}
