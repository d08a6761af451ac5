package admin

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/rlserver/rlserver/internal/adminapi"
	"github.com/rlserver/rlserver/internal/display"
)

// This file has the status page's part of a reset: its buttons, the confirmation of a quota, and the result.

// resetOffers holds the ways in which the page offers to reset a subject.
type resetOffers struct {
	Button       string        // the label of the button for all that needs no confirmation; empty if there is none
	Quotas       []quotaLink   // first those that deny
	Confirmation *confirmation // nil unless the user is asked for one
}

// quotaLink leads to the confirmation for one quota.
type quotaLink struct{ Policy, Bucket, URL string }

// confirmation is the form that resets a quota.
type confirmation struct {
	adminapi.RefilledBucket

	Action, Cancel string // URLs
}

// newResetOffers returns the offers for the page that r asks for, whose search is s.
func (q *inquiry) newResetOffers(r *http.Request, s search) (offers resetOffers) {
	inUse := filter(q.refillable(), (*foundRow).used)
	slices.SortStableFunc(inUse, func(a, b foundRow) int { return oneIf(b.denies()) - oneIf(a.denies()) })
	for i := range inUse {
		row := &inUse[i]
		switch query := q.queryOf(row); {
		case row.isQuota() && row.named && asksToConfirm(r):
			offers.Confirmation = q.newConfirmation(r.Context(), row, s)
		case row.isQuota() && query != "":
			link := quotaLink{row.policyName(), display.Readable(row.Name.Bucket), "/?" + query + "&confirm=reset"}
			offers.Quotas = append(offers.Quotas, link)
		case row.isQuota():
		case row.named:
			offers.Button = "Reset " + row.policyName()
		case q.reaches(row):
			offers.Button = "Reset limits"
		}
	}
	return offers
}

// asksToConfirm reports whether r comes from a quotaLink, or is a form that checkConfirmed may have refused.
func asksToConfirm(r *http.Request) bool {
	return r.URL.Query().Has("confirm") || r.Method == http.MethodPost && strings.HasSuffix(r.URL.Path, "/reset")
}

// newConfirmation returns nil if the used units of the row cannot be read.
func (q *inquiry) newConfirmation(ctx context.Context, row *foundRow, s search) *confirmation {
	if q.server.cfg.Buckets == nil {
		return nil
	}
	rows, _ := q.readAgain(ctx, []foundRow{*row})
	if len(rows) == 0 || rows[0].Unknown {
		return nil
	}
	return &confirmation{q.describeRefilled(&rows[0]), s.url(adminapi.ResetPath), s.url("/")}
}

// checkConfirmed fails if a form would reset a quota without the used units that its confirmation shows.
// They may have grown by a hundredth of the limit, or else a busy client could never be reset.
func (q *inquiry) checkConfirmed(rows []foundRow) error {
	if !q.byForm {
		return nil
	}
	shown, err := strconv.ParseUint(q.confirmed, 10, 62)
	for _, row := range filter(rows, (*foundRow).isQuota) {
		switch {
		case row.Unknown:
			return problemf(http.StatusServiceUnavailable, "the owner of the bucket did not say how many units are used")
		case err != nil, row.Used-int64(shown) > row.Decision.Limit/100:
			return problemf(http.StatusConflict, "%s needs a confirmation of the units that are used now", row.policyName())
		}
	}
	return nil
}

// refilledQuery returns the parameters that tell the page after a form which buckets were reset.
func refilledQuery(buckets []adminapi.RefilledBucket) (query string) {
	for _, b := range buckets[:min(len(buckets), topShown)] {
		query += "&had=" + url.QueryEscape(fmt.Sprint(b.Used, " ", b.Policy))
	}
	return query
}

// readRefilled reads the result of refilledQuery. Anyone can write a link, so it accepts only known names.
func (q *inquiry) readRefilled(query url.Values) {
	for _, had := range query["had"] {
		number, name, _ := strings.Cut(had, " ")
		used, err := strconv.ParseInt(number, 10, 64)
		rule := q.view.Get(name)
		known := name == keyPolicy || q.domain(name) != nil && q.visitor.sees("") || rule != nil && q.visitor.seesPolicy(rule)
		if err == nil && known {
			q.refilled = append(q.refilled, adminapi.RefilledBucket{Policy: display.Readable(name), Used: used})
		}
	}
	q.refilled = q.refilled[:min(len(q.refilled), topShown)]
}
