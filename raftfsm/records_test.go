package raftfsm

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"reflect"
	"slices"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/policy"
)

func recordsOf(changes ...policy.RecordChange) RecordsChange {
	return RecordsChange{Changes: changes, Now: 1e18}
}

func TestGoldenRecords(t *testing.T) {
	m := newMachine(t)
	m.must(golden(t)["policy-set-1-bucket"])
	m.must(golden(t)["records-change-1"])
	m.must(golden(t)["grant-set-1"])
	v := checkGoldenSnapshot(t, m, "records")
	want := []policy.Record{{
		Name: "acme", Tier: "pro", Anchor: "2026-01-31T09:00", Attrs: map[string]string{"region": "eu", "seats": "5"},
		Keys: []policy.KeyHash{{1}, {2}}, Version: 2, AnchorSince: 1e18,
	}}
	records := v.Policies.Records()
	if got := slices.Collect(records.From("")); !reflect.DeepEqual(got, want) || v.Policies.Get("pro").BucketName() != "month" {
		t.Errorf("the records are %+v", got)
	}
	if name, _ := records.Owner(policy.KeyHash{2}); name != "acme" || v.UsedLevel() != callerLevel {
		t.Errorf("the key belongs to %q, at level %d", name, v.UsedLevel())
	}
	if got := records.Grants("acme"); len(got) != 1 || got[0] != golden(t)["grant-set-1"].(GrantSet).Grant {
		t.Errorf("the grants are %+v", got)
	}
}

func TestRecordsChangeIsAtomic(t *testing.T) {
	m := newMachine(t)
	key := []policy.KeyHash{{1}}
	first := m.must(recordsOf(policy.RecordChange{Name: "a", AddKeys: key}))
	for _, bad := range []policy.RecordChange{{Name: "c", AddKeys: key}, {Name: "a", IfVersion: new(uint64(9))}, {}} {
		if r := m.do(recordsOf(policy.RecordChange{Name: "b"}, bad)); r.Refusal == notRefused || m.View().Policies.Records().Len() != 1 {
			t.Errorf("%+v: %+v", bad, r)
		}
	}
	if r := m.must(recordsOf(policy.RecordChange{Name: "a"})); r.Version != first.Index || !r.Existed {
		t.Errorf("no change gave %+v", r)
	}
	m.must(recordsOf(policy.RecordChange{Name: "a", Delete: true}, policy.RecordChange{Name: "c", AddKeys: key}))
	if name, _ := m.View().Policies.Records().Owner(key[0]); name != "c" {
		t.Errorf("the key has moved to %q", name)
	}
}

// Records fill several sections, stay when all policies are replaced, and reach a gateway as changes.
func TestManyRecords(t *testing.T) {
	m, gateway := newMachine(t), NewFollower(nodeID(9))
	var changes []policy.RecordChange
	for i := range 2*perSection + 1 {
		changes = append(changes, policy.RecordChange{Name: fmt.Sprint("c", i), AddKeys: []policy.KeyHash{{byte(i), byte(i >> 8)}}})
	}
	m.must(recordsOf(changes...))
	syncFollower(t, m, gateway)
	m.must(recordsOf(policy.RecordChange{Name: "c7", Tier: new("pro")}))
	m.must(golden(t)["grant-set-1"])
	m.must(PolicyReplace{})
	m.index++
	m.StoreConfiguration(m.index, raft.Configuration{Servers: []raft.Server{{Suffrage: raft.Voter, ID: raft.ServerID(nodeID(1))}}})
	if sent := syncFollower(t, m, gateway); sent > 250 {
		t.Errorf("four small changes took %d bytes", sent)
	}
	for _, v := range []*View{gateway.View(), restored(t, m.bytes(), m.index).View()} {
		if v.Policies.Records().Len() != len(changes) || !bytes.Equal(stateBytes(t, v), stateBytes(t, m.View())) {
			t.Errorf("a copy of the state has %d records, or differs", v.Policies.Records().Len())
		}
	}
}

// A member applies entries while a gateway is slow to read the records. The gateway then needs only those entries.
func TestChangeDuringFetch(t *testing.T) {
	m, gateway := newMachine(t), NewFollower(nodeID(9))
	var changes []policy.RecordChange
	for i := range 3 * perSection {
		changes = append(changes, policy.RecordChange{Name: fmt.Sprint("c", i)})
	}
	m.must(recordsOf(changes...))
	from, to := io.Pipe()
	go func() {
		w := bufio.NewWriter(to)
		_, err := m.sendUpdates(w, 0, BuildLevel)
		to.CloseWithError(errors.Join(err, w.Flush()))
	}()
	r := bufio.NewReader(from)
	_, _ = r.Peek(1) // the member has begun, and waits for the gateway
	m.must(recordsOf(policy.RecordChange{Name: "c999", Delete: true}))
	if _, err := gateway.Hear(r); err != nil || gateway.View().Policies.Records().Len() != len(changes) {
		t.Fatalf("the gateway has %d records: %v", gateway.View().Policies.Records().Len(), err)
	}
	sent := syncFollower(t, m, gateway)
	if sent > 100 || !bytes.Equal(stateBytes(t, gateway.View()), stateBytes(t, m.View())) {
		t.Errorf("the change took %d bytes, or the states differ", sent)
	}
}

func TestLeaderDeletesEndedGrants(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		n := newNetwork(t).bootstrap(1)[0]
		for client, end := range map[string]int64{"ended": 1, "running": 9e18} {
			_, err := n.Propose(t.Context(), GrantSet{policy.Grant{Client: client, Bucket: "b", Units: 1, End: end}})
			must(t, err)
		}
		eventually(t, "one grant is deleted", func() bool { return n.View().Policies.Records().GrantCount() == 1 })
		if len(n.View().Policies.Records().Grants("running")) != 1 {
			t.Error("the wrong grant was deleted")
		}
	})
}
