package state

import (
	"slices"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

const dayOfLabels = 24 * 3600 * second

// secretAsks returns, for a request with a secret as its client or token, the bucket as the last release names it,
// and as this one does.
func secretAsks(per string) (plain, current Ask) {
	key := []byte("\x01p\x01" + string(rune(len(per))) + per + "\x06canary")
	plain = Ask{Slot: Slot([]byte("canary")), Key: key, Spec: limit.Spec{Algorithm: limit.FixedWindow, Limit: 10, Window: dayOfLabels, Burst: 10}}
	current = plain
	current.Key = policy.Marked(key, []string{"client"})
	return plain, current
}

func hasCanary(s *Store, slot uint16, now int64) (found bool) {
	s.Records(slot, now, func(_ int64, records []Record) {
		found = found || slices.ContainsFunc(records, func(r Record) bool { return strings.Contains(string(r.Key), "canary") })
	})
	return found
}

func TestLabelKeepsAllThatABucketHas(t *testing.T) {
	for _, per := range []string{"client", "token"} {
		plain, current := secretAsks(per)
		plain.Penalty, current.Penalty = 60*second, 60*second
		s, mirror, upgraded := newStore(t, collect(ForReplica)), newStore(t), false
		s.Labels.UseIf(func() bool { return upgraded })
		now := start + dayOfLabels
		decideAll(t, s, take(7), start, plain)
		decideAll(t, s, take(4), now, plain)
		decideAll(t, s, take(7), now, plain) // starts the penalty
		replicate(s, mirror, ForReplica, now)
		if !hasCanary(mirror, plain.Slot, now) || s.Labels.HasDroppedSecrets() {
			t.Fatalf("%s: the key has changed before all nodes can find it", per)
		}

		upgraded = true
		if allowed, _ := decideAll(t, s, take(1), now, current); allowed {
			t.Errorf("%s: the penalty is lost", per)
		}
		replicate(s, mirror, ForReplica, now)
		now += 61 * second
		for _, s := range []*Store{s, mirror} {
			if hasCanary(s, plain.Slot, now) || !s.Labels.HasDroppedSecrets() {
				t.Errorf("%s: the secret stays in the store or in its files", per)
			}
			if _, out := decideAll(t, s, take(1), now, plain); out[0].Remaining != 5 || hasCanary(s, plain.Slot, now) {
				t.Errorf("%s: the request of an old gateway gets %+v", per, out[0])
			}
			if ended := s.Accounts.Bill(plain.Slot, plain.Key, now).Ended; len(ended) != 1 || ended[0].Used != 7 {
				t.Errorf("%s: the previous window is %+v", per, ended)
			}
			checkStore(t, s)
		}
	}
}

// After a rollback, the old release counts under the secret, beside the bucket with the label.
func TestLabelAddsBothCounts(t *testing.T) {
	plain, _ := secretAsks("token")
	s, old := newStore(t), newStore(t, collect(ForReplica))
	old.Labels.UseIf(func() bool { return false })
	decideAll(t, s, take(3), start, plain)
	decideAll(t, old, take(4), start, plain)
	old.Records(plain.Slot, start, func(_ int64, records []Record) { s.Install(plain.Slot, records, start, 0) })

	s.Labels.MoveSecrets(func() int64 { return start }, func(uint16) bool { return false })
	if !hasCanary(s, plain.Slot, start) {
		t.Error("a slot has changed that the node does not serve")
	}
	s.Labels.MoveSecrets(func() int64 { return start }, func(uint16) bool { return true })
	if hasCanary(s, plain.Slot, start) {
		t.Error("the secret stays until a request names it")
	}
	if _, out := decideAll(t, s, take(1), start, plain); out[0].Remaining != 2 {
		t.Errorf("got %+v, want 2 remaining", out[0])
	}
	checkStore(t, s)
}

func TestRestoredKeyAsClientGetsItsLabel(t *testing.T) {
	plain, _ := secretAsks("client")
	plain.Key, plain.Slot = []byte("\x01p\x01\x06client\x0dBearer canary"), Slot([]byte("Bearer canary"))
	s, old := newStore(t), newStore(t)
	decideAll(t, old, take(4), start, plain)
	old.Records(plain.Slot, start, func(_ int64, records []Record) {
		if _, err := s.Accounts.Restore(plain.Slot, records[len(records)-1], start, RestoreOptions{}); err != nil {
			t.Fatal(err)
		}
	})
	s.Labels.MoveSecrets(func() int64 { return start }, func(uint16) bool { return true })
	if _, out := decideAll(t, s, take(1), start, plain); out[0].Remaining != 5 || hasCanary(s, plain.Slot, start) {
		t.Errorf("got %+v, want 5 remaining under the label", out[0])
	}
}
