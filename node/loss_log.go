package node

import (
	"log/slog"
	"strings"
	"time"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/state"
)

const (
	// sameLoss is the longest pause within one data loss. A start or a takeover records it slot by slot.
	sameLoss = int64(3 * time.Second)
	// lossWatch is how long after a data loss the log still looks for strict policies that it affects.
	lossWatch = int64(time.Hour)
	// maxLossNames is the most policies that one warning names.
	maxLossNames = 10
)

// lossLog warns in the server log, once for each possible data loss, that policies with ONLOSS empty
// deny because of it. It is not safe for concurrent use.
type lossLog struct {
	log     *slog.Logger
	buckets *state.Store
	serves  func(slot uint16) bool

	logged int64          // the time of the last loss that a warning covers
	view   *policy.View   // the policies from which strict was taken
	strict []*policy.Rule // the enforced policies with ONLOSS empty
}

func (l *lossLog) report(view *policy.View, now int64) {
	at := l.buckets.LastLoss()
	if at <= l.logged || now-at > lossWatch {
		return
	}
	if at-l.logged < sameLoss {
		l.logged = at
		return
	}
	var names []string
	var longest int64
	for _, rule := range l.strictRules(view) {
		emptied := limit.Spent(rule.Spec, at)
		if left := limit.FullIn(rule.Spec, &emptied, now); left > 0 {
			names = append(names, rule.Name)
			longest = max(longest, left)
		}
	}
	if len(names) == 0 || !l.servesLostSlot() {
		return
	}
	l.logged = at
	if len(names) > maxLossNames {
		names = append(names[:maxLossNames], "...")
	}
	l.log.Warn("after a possible data loss, policies with ONLOSS empty deny all clients of the affected slots until "+
		"their buckets refill; ONLOSS keep avoids this",
		"policies", strings.Join(names, ","), "full-in", time.Duration(longest).Round(time.Second).String())
}

func (l *lossLog) strictRules(view *policy.View) []*policy.Rule {
	if view == l.view {
		return l.strict
	}
	l.view, l.strict = view, nil
	for rule := range view.From("") {
		if rule.Strict() && rule.Mode == policy.Enforce {
			l.strict = append(l.strict, rule)
		}
	}
	return l.strict
}

// servesLostSlot reports whether this node decides for a slot whose loss no warning covers yet.
func (l *lossLog) servesLostSlot() bool {
	for slot := range uint16(state.Slots) {
		if l.buckets.LossAt(slot) > l.logged && l.serves(slot) {
			return true
		}
	}
	return false
}
