package raftfsm

import (
	"bytes"
	"encoding/hex"
	"flag"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/policy/envoyconfig"
)

var rewrite = flag.Bool("rewrite", false, "create or overwrite the golden files")

// golden returns a sample command for each entry type and version, keyed by golden file name.
func golden(t *testing.T) map[string]Command {
	t.Helper()
	seven := uint64(7)
	full := rule(t, "full", `"limit": 5, "window": "90s", "burst": 9, "algo": "leaky-bucket", "client": "c", "tier": "t", "endpoint": "GET /a/*",
		"attr": {"k": "v*", "l": "w"}, "per": "client,k", "scope": "s", "priority": -4, "on_error": "closed", "on_loss": "empty", "force": true, "mode": "shadow"`)
	small := rule(t, "small", `"limit": 1, "window": "1s"`)
	return map[string]Command{
		"found-1":          found{nodeID(255)},
		"register-1":       Register{Member{ID: nodeID(1), Name: "n1", Addr: "h:7379", BusAddr: "h:17379", Nonce: 1 << 60, Count: 3, Level: 1, Lease: 1e9}},
		"policy-set-1":     PolicySet{full, &seven},
		"policy-delete-1":  PolicyDelete{"full", nil},
		"policy-replace-1": PolicyReplace{[]*policy.Rule{full, small}, true},
		"node-add-1":       NodeAdd{"n1"},
		"node-remove-1":    nodeRemove{nodeID(1)},
		"assign-1":         Assign{nodeID(1), []Range{{0, 9}, {16383, 16383}}},
		"take-over-1":      TakeOver{nodeID(1), 7, []string{nodeID(2)}, []Witness{{nodeID(2), 8}, {nodeID(3), 9}}, true},
		"move-1":           Move{nodeID(1), 7, nodeID(2), 8, []SlotVersion{{5, 6}, {16383, 300}}},
		"node-drain-1":     NodeDrain{nodeID(1), true, false},
		"abort-move-1":     AbortMove{nodeID(1), 7, []SlotVersion{{5, 6}}},
		"set-balance-1":    SetBalance{BalancePaused},
		"set-replica-1":    SetReplica{nodeID(1), 7, nodeID(2), 8, []SlotVersion{{5, 6}, {16383, 300}}},

		"use-reservations-1": UseLevel{reservationLevel},
		"use-level-1":        UseLevel{domainLevel},
		"domain-replace-1":   DomainReplace{domains(t, goldenDomains), true},
		"node-expire-1":      nodeExpire{nodeID(2)},
		"policy-replace-1-temporary": PolicyReplace{Rules: []*policy.Rule{
			rule(t, "block", `"limit": 0, "client": "mallory", "expires": "2030-01-31T09:00:00.25Z"`),
			rule(t, "penalty", `"limit": 5, "window": "1m", "penalty": "15m"`),
		}},
		"policy-replace-1-callers": PolicyReplace{Rules: []*policy.Rule{
			rule(t, "logins", `"limit": 5, "window": "1m", "tier": ["a", "b"], "endpoint": ["/login*", "/x"], "prefix4": 24, "prefix6": 48`),
			rule(t, "office", `"exempt": true, "scope": "default", "client": ["c", "::1"], "attr": {"address": ["10.0.0.0/8", "::/64"]}`),
		}},
		"policy-set-1-bucket": PolicySet{Rule: rule(t, "pro", `"limit": 5, "window": "1m", "bucket": "month"`)},
		"records-change-1": recordsOf(policy.RecordChange{Name: "gone", Delete: true, IfVersion: new(uint64(0))}, policy.RecordChange{
			Name: "acme", Tier: new("pro"), Anchor: new("2026-01-31 09:00"), Attrs: map[string]string{"seats": "5", "old": "", "region": "eu"},
			AddKeys: []policy.KeyHash{{2}, {1}}, DelKeys: []policy.KeyHash{{3}}, Replace: true,
		}),
		"grant-set-1":     GrantSet{policy.Grant{Client: "acme", Bucket: "month", Units: 5000, From: 1e18, End: 2e18}},
		"grants-expire-1": grantsExpire{2e18},

		"copies-returned-1": CopiesReturned{nodeID(1), []SlotVersion{{5, 6}}, []Stamp{{4, Unfinished | 9}}},
		"set-zone-1":        SetZone{nodeID(1), "eu-west-1a"},
		"signed-1":          byAda(PolicySet{Rule: full}),
		"undo-1":            goldenUndo(t, full),
		"resets-noted-1":    goldenResets(),
		"list-change-1": listChange{
			[]listPolicy{{name: "a", version: 7}, {"b", 8, rule(t, "b", `"limit": 0, "client": "-"`), true}},
			scattered(0, 3).Diff(scattered(1, 5)),
		},
		"piece-1":       piece{requestID(2), 9, 3, []byte("abc")},
		"pieces-drop-1": piecesDrop{7},

		"forget-1": Forget{300},

		"set-slow-1": SetSlow{nodeID(1), true},

		"waiting-records-1": recordsOf(
			policy.RecordChange{Name: "a"}, policy.RecordChange{Name: "b", Anchor: new("2026-01-31"), Until: 2e18}),
		"waiting-undo-1": goldenWaitingUndo(t),
		"keys-revoked-1": KeysRevoked{[]policy.KeyStart{1, 1 << 63}},
		"set-home-1":     SetHome{nodeID(1), true},

		"set-balance-1-even": SetBalance{BalanceEven},
	}
}

// TestGolden checks that the encoding of Raft log entries stays compatible with earlier releases.
// Add golden files for new formats, and never change existing ones.
func TestGolden(t *testing.T) {
	commands := golden(t)
	for _, k := range kinds() {
		if commands[k.name+"-1"] == nil {
			t.Errorf("type %s has no golden file", k.name)
		}
	}
	for name, command := range commands {
		path := filepath.Join("testdata", "entries", name)
		want := Encode(requestID(1), command)
		if *rewrite {
			writeGolden(t, path, want)
		}
		entry := readGolden(t, path)
		if !bytes.Equal(entry, want) {
			t.Errorf("%s is written as %x, was %x", name, want, entry)
		}
		id, got, err := Decode(entry)
		if err != nil || id != requestID(1) || !bytes.Equal(Encode(id, got), entry) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestGoldenSnapshot(t *testing.T) {
	m := newMachine(t)
	commands := golden(t)
	m.must(commands["found-1"])
	m.must(commands["register-1"])
	other := commands["register-1"].(Register)
	other.ID, other.Name = nodeID(2), "n2"
	m.must(other)
	m.must(nodeRemove{nodeID(2)})
	m.index++
	m.StoreConfiguration(m.index, raft.Configuration{Servers: []raft.Server{{Suffrage: raft.Voter, ID: raft.ServerID(nodeID(1))}}})
	m.must(commands["policy-replace-1"])
	m.do(commands["policy-set-1"])
	v := checkGoldenSnapshot(t, m, "1")
	if n1, _ := v.Named("n1"); n1.Epoch != 2 || v.Cluster != nodeID(255) || v.Policies.Len() != 2 || v.Policies.Get("full").Version != 6 || !v.Votes(nodeID(1)) {
		t.Errorf("%+v", v)
	}
	if name, removed := v.Removed(nodeID(2)); !removed || name != "n2" {
		t.Error(name, removed)
	}
}

// TestGoldenReplicas checks the encoding of a Raft snapshot that has the optional replica section.
func TestGoldenReplicas(t *testing.T) {
	m := newSlotsMachine(t, 3)
	version := m.must(Assign{nodeID(1), []Range{{0, Slots - 1}}}).Version
	m.must(SetReplica{nodeID(1), m.epoch(1), nodeID(2), m.epoch(2), []SlotVersion{{5, version}, {6, version}}})
	m.must(TakeOver{nodeID(1), m.epoch(1), []string{nodeID(2), nodeID(3)}, m.witnesses(2, 3), false})
	m.must(SetReplica{nodeID(2), m.epoch(2), nodeID(3), m.epoch(3), []SlotVersion{{5, m.View().Slot(5).Version}}})
	v := checkGoldenSnapshot(t, m, "replicas")
	want := Slot{Owner: nodeID(2), Replica: nodeID(3), Version: m.index - 1, Counts: 1, Crashed: m.index - 1}
	if got := v.Slot(5); got != want {
		t.Errorf("%+v, want %+v", got, want)
	}
}

// goldenDomains uses every word of a domain, so that the golden files fail to load if the parser
// stops accepting one.
const goldenDomains = `# a comment
domain: api
charge: allowed
shadow: true
headers: yes
on_error: closed
descriptors:
  - key: user
    rate_limit: {unit: second, unit_multiplier: 10, requests_per_unit: 5, algo: token-bucket, burst: 9}
---
domain: shop
descriptors:
  - &plan {key: plan, value: "a*", share_threshold: true, rate_limit: {name: a, unit: DAY, requests_per_unit: 7}}
  - {<<: *plan, value: "b*", shadow_mode: true, quota_mode: true, detailed_metric: true, value_to_metric: true, metadata: {k: v}}
---
domain: shop
descriptors:
  - key: admin
    descriptors: [{key: user, rate_limit: {unlimited: true, replaces: [{name: a}]}}]
`

// TestGoldenDomains checks the encoding of a Raft snapshot that has the optional domain section.
func TestGoldenDomains(t *testing.T) {
	m := newMachine(t)
	m.must(DomainReplace{Domains: domains(t, "domain: first\n")})
	m.must(golden(t)["domain-replace-1"])
	v := checkGoldenSnapshot(t, m, "domains")
	if got, want := versions(v), "api=2 first=1 shop=2"; got != want || v.UsedLevel() != domainLevel {
		t.Errorf("the domains are %s at level %d, want %s", got, v.UsedLevel(), want)
	}
	if r, _ := v.Domains.Get("shop").Match([]envoyconfig.Entry{{Key: "plan", Value: "basic"}}); r == nil || r.Requests != 7 || !r.Quota {
		t.Errorf("the rule is %+v", r)
	}
}

// checkGoldenSnapshot compares the state of m with a golden file, and returns the state that it
// reads from that file.
func checkGoldenSnapshot(t *testing.T, m *machine, name string) *View {
	t.Helper()
	path := filepath.Join("testdata", "snapshots", name)
	if *rewrite {
		writeGolden(t, path, m.bytes())
	}
	previous := readGolden(t, path)
	if !bytes.Equal(previous, m.bytes()) {
		t.Error("the snapshot is written differently")
	}
	return restored(t, previous, m.index).View()
}

// writeGolden writes b to a golden file as lines of hex digits.
func writeGolden(t *testing.T, path string, b []byte) {
	t.Helper()
	var lines strings.Builder
	for text := hex.EncodeToString(b); text != ""; {
		n := min(len(text), 96)
		lines.WriteString(text[:n] + "\n")
		text = text[n:]
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o750); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(lines.String()), 0o600); err != nil {
		t.Fatal(err)
	}
}

func readGolden(t *testing.T, path string) []byte {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	b, err := hex.DecodeString(strings.Join(strings.Fields(string(text)), ""))
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// FuzzDecode checks that Decode never panics, and that every accepted entry can be applied,
// re-encoded and decoded again.
func FuzzDecode(f *testing.F) {
	f.Add(Encode(requestID(1), NodeAdd{"x"}))
	f.Add(Encode(requestID(2), PolicyDelete{"x", new(uint64)}))
	f.Add(Encode(requestID(3), Register{Member{ID: nodeID(1), Name: "a"}}))
	f.Add(Encode(requestID(5), byAda(DomainReplace{Domains: domains(f, goldenDomains)})))
	f.Add(Encode(requestID(6), goldenResets()))
	f.Add(Encode(requestID(4), DomainReplace{Domains: domains(f, goldenDomains)}))
	f.Fuzz(func(t *testing.T, entry []byte) {
		id, command, err := Decode(entry)
		if err != nil {
			return
		}
		again := Encode(id, command)
		if _, _, err := Decode(again); err != nil {
			t.Fatalf("%x was read, and written as %x: %v", entry, again, err)
		}
		_, ok := newMachine(t).entry(entry).(Result)
		if !ok {
			t.Fatal("the entry was decoded but not applied")
		}
	})
}

// FuzzSnapshot checks that readSnapshot never panics, and that every accepted Raft snapshot can be
// written and read again.
func FuzzSnapshot(f *testing.F) {
	m := newMachine(f)
	m.must(NodeAdd{"x"})
	f.Add(m.bytes())
	m.must(DomainReplace{Domains: domains(f, goldenDomains)})
	f.Add(m.bytes())
	f.Fuzz(func(t *testing.T, b []byte) {
		s, err := readSnapshot(bytes.NewReader(b))
		if err != nil {
			return
		}
		var out bytes.Buffer
		if err := s.write(&out); err != nil {
			t.Fatal(err)
		}
		if _, err := readSnapshot(&out); err != nil {
			t.Fatal(err)
		}
	})
}
