package ops

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/rlserver/rlserver/internal/request/label"
	"github.com/rlserver/rlserver/ops/adminapi"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/report/activity"
	"github.com/rlserver/rlserver/report/bucketname"
)

// This file leads from a typed secret to the buckets and blocks that have its label.

// bearerLabel returns the label of a client from the header Authorization, whose scheme changes the slot.
func bearerLabel(secret string) string { return shownSecret("Bearer " + secret) }

// clientLabels returns the labels that a secret may have as a client.
func clientLabels(secret string) []string { return []string{shownSecret(secret), bearerLabel(secret)} }

// namedLabel returns the label of a word if a record or a block has that as its name, and otherwise "".
func namedLabel(view *policy.View, word string) string {
	for _, name := range clientLabels(word) {
		if name != word && isStoredName(view, name) {
			return name
		}
	}
	return ""
}

// hasHashOf reports whether text has a label or the hash of a word, or of the word as a segment of a path counts.
func hasHashOf(text, word string) bool {
	has := func(word string) bool { return strings.Contains(text, string(label.Stem([]byte(word)))) }
	return has(word) || has(strings.ToLower(word))
}

// stored reports whether the bucket of a row with a label surely exists.
func (r *foundRow) stored() bool { return r.used() && !r.Presumed }

// noticeSecret treats the typed word as a secret if a bucket has turned out to count it as one.
func (q *inquiry) noticeSecret() {
	hasHash := func(r foundRow) bool { return !r.Unknown && !r.Presumed && hasHashOf(r.Name.Bucket, q.word) }
	if q.secret == "" && !hasHashOf(q.word, q.word) && slices.ContainsFunc(q.rows, hasHash) {
		q.secret = q.word
	}
}

// noticeMarks reports whether a bucket that the typed word has found is stored under the word's label, because a
// proxy takes the word from a secret header. It then adds that to the subject's request.
func (q *inquiry) noticeMarks(ctx context.Context) (noticed bool) {
	var fields []string
	var names []bucketname.Name
	for _, row := range q.rows {
		if row.rule == nil || !row.used() {
			continue
		}
		values, _ := row.Name.Values(row.rule)
		for _, value := range values {
			name := bucketname.Of(row.rule, bucketname.With(policy.Request{Secrets: []string{value.Key}}, values))
			if value.Value == q.word && name != row.Name {
				fields, names = append(fields, value.Key), append(names, name)
			}
		}
	}
	states, _ := q.inspect(ctx, names) // a state with an error is not used
	for i, state := range states {
		if (&foundRow{State: state}).stored() {
			q.about.Secrets, noticed = append(q.about.Secrets, fields[i]), true
		}
	}
	return noticed
}

// grantedName returns the first of a word and its labels that has a record, a grant or an override, or "".
func grantedName(view *policy.View, word string) string {
	for _, name := range append([]string{word}, clientLabels(word)...) {
		if hasRecord(view, name) || view.Records().Grants(name) != nil || view.Get(overridePrefix+name) != nil {
			return name
		}
	}
	return ""
}

// StoredName returns the name under which a client's grant or own limit is stored, which is the label of a secret.
func (c *Core) StoredName(ctx context.Context, caller Caller, client string) string {
	if name := grantedName(c.View(), client); name != "" {
		return name
	}
	return c.byLabel(ctx, caller, Question{Subject: adminapi.Subject{Client: client}}).Subject.Client
}

// byLabel returns the question with a label in place of a typed secret, if that is the client of a stored bucket.
func (c *Core) byLabel(ctx context.Context, caller Caller, question Question) Question {
	word := cmp.Or(question.APIKey, question.Subject.Client)
	if word == "" || question.Subject.Bucket != "" || isNetwork(word) || holderOf(c.View(), word) != "" {
		return question
	}
	ofWord := question
	ofWord.Subject.Policy = ""
	q, err := c.newInquiry(caller, ofWord)
	if err != nil || q.findNow(ctx, &activity.Report{}) != nil {
		return question // the caller meets the same error, or needs no owner
	}
	for _, row := range q.rows {
		if row.rule == nil || !row.stored() {
			continue
		}
		values, _ := row.Name.Values(row.rule)
		for _, v := range values {
			// Any other value would let a visitor turn a block of its name aside, as with ?key=NAME.
			isClient := v.Key == "client" || policy.StandIn(v.Key) == "client"
			if isClient && slices.Contains(clientLabels(word), v.Value) {
				question.APIKey, question.Subject.Client = "", v.Value
			}
		}
	}
	return question
}
