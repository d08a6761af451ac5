package embedded_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

func TestPolicyChanges(t *testing.T) {
	options := rlserver.Options{Dir: t.TempDir()}
	s := startServer(t, options)
	good := policy.Policy{Name: "p", Limit: 5, Window: int64(time.Hour), Per: []string{"tier"}, Version: 999}
	version, err := s.SetPolicy(t.Context(), good)
	noError(t, err)
	s.Policies()[0].Per[0] = "changed"

	for field, spoil := range map[string]func(*policy.Policy){
		"name":    func(p *policy.Policy) { p.Name = "" },
		"WINDOW":  func(p *policy.Policy) { p.Window = 60 },
		"ALGO":    func(p *policy.Policy) { p.Algorithm = 99 },
		"MODE":    func(p *policy.Policy) { p.Mode = 99 },
		"ONERROR": func(p *policy.Policy) { p.OnError = 99 },
		"ONLOSS":  func(p *policy.Policy) { p.OnLoss = 99 },
	} {
		bad := good
		spoil(&bad)
		if _, err := s.SetPolicy(t.Context(), bad); !errors.Is(err, rlserver.ErrInvalid) || !strings.Contains(err.Error(), field) {
			t.Errorf("a wrong %s: %v", field, err)
		}
	}
	err = s.ApplyPolicies(t.Context(), strings.NewReader("policies:\n  - name: q\n    limit: many\n    window: 1h\n"))
	if !errors.Is(err, rlserver.ErrInvalid) || !strings.Contains(err.Error(), "line 3") {
		t.Errorf("a wrong file: %v", err)
	}
	if _, err := s.DeletePolicy(t.Context(), strings.Repeat("p", policy.MaxName+1)); !errors.Is(err, rlserver.ErrInvalid) {
		t.Errorf("a long name: %v", err)
	}
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := s.DeletePolicy(canceled, "p"); !errors.Is(err, policy.ErrNotWritten) {
		t.Errorf("a canceled context: %v", err)
	}

	for range 2 { // before and after a restart
		if all := s.Policies(); len(all) != 1 || !all[0].Equal(&good) || all[0].Version != version {
			t.Errorf("got %+v, want only %+v at version %d", all, good, version)
		}
		noError(t, s.Close())
		s = startServer(t, options)
	}
	for _, want := range []bool{true, false} {
		if existed, err := s.DeletePolicy(t.Context(), "p"); existed != want || err != nil {
			t.Errorf("DeletePolicy: got %v, %v; want %v", existed, err, want)
		}
	}
}

func TestBlocksOfAnEmbeddedServer(t *testing.T) {
	s, ctx := startServer(t, rlserver.Options{}), t.Context()
	for _, p := range []policy.Policy{{Name: "forgotten"}, {Name: "past", Block: true, Expires: 1}} {
		if _, err := s.SetPolicy(ctx, p); !errors.Is(err, rlserver.ErrInvalid) {
			t.Errorf("%s: %v", p.Name, err)
		}
	}
	_, err := s.SetPolicy(ctx, policy.Policy{Name: "block", Client: "trudy", Block: true, ExpiresIn: int64(time.Hour)})
	noError(t, err)
	noError(t, s.ApplyPolicies(ctx, strings.NewReader("policies: [{name: ban, limit: 0, client: mallory}]")))
	if all := s.Policies(); len(all) != 2 || all[1].Expires == 0 || all[1].ExpiresIn != 0 {
		t.Errorf("the policies are %+v", all)
	}
	if d, err := s.Check(ctx, rlserver.Request{Client: "mallory"}); err != nil || d.Allowed || d.Wait != rlserver.Never || d.Reset != rlserver.Never {
		t.Errorf("mallory: %+v, %v", d, err)
	}
	if d, err := s.Check(ctx, rlserver.Request{Client: "trudy"}); err != nil || d.Allowed || d.Wait.Round(time.Hour) != time.Hour {
		t.Errorf("trudy: %+v, %v", d, err)
	}
}

func TestRecordChanges(t *testing.T) {
	options, ctx := rlserver.Options{Dir: t.TempDir()}, t.Context()
	s := startServer(t, options)
	_, err := s.SetPolicy(ctx, policy.Policy{
		Name: "quota", Tier: "pro", Bucket: "yearly", Limit: 5, Months: 12, Algorithm: limit.FixedWindow,
	})
	noError(t, err)
	version, err := s.SetRecord(ctx, keyed(t, "acme", "pro", "secret"))
	noError(t, err)
	_, err = s.SetRecord(ctx, policy.RecordChange{Name: "zeta"})
	noError(t, err)
	_, end, err := s.Grant(ctx, "acme", "quota", 2)
	noError(t, err)

	if _, err := s.SetRecord(ctx, keyed(t, "thief", "pro", "secret")); !strings.Contains(fmt.Sprint(err), "another client has it") {
		t.Errorf("another client's key: got %v", err)
	}
	_, address := s.SetRecord(ctx, policy.RecordChange{Name: "acme", Attrs: map[string]string{"address": "::1"}})
	_, unnamed := s.DeleteRecord(ctx, "")
	_, _, noPolicy := s.Grant(ctx, "acme", "nosuch", 1)
	_, noClient := s.Usage(ctx, rlserver.Request{})
	_, longKey := s.ReserveCheck(ctx, rlserver.Request{Client: "c", APIKey: strings.Repeat("secret", policy.MaxAPIKey)}, 1)
	for i, err := range []error{address, unnamed, noPolicy, noClient, longKey} {
		if !errors.Is(err, rlserver.ErrInvalid) || strings.Contains(err.Error(), "secret") {
			t.Errorf("mistake %d: got %v", i, err)
		}
	}
	_, err = s.SetRecord(ctx, policy.RecordChange{Name: "acme", IfVersion: new(uint64)})
	if stale, ok := errors.AsType[*policy.VersionError](err); !ok || stale.Have != version {
		t.Errorf("a wrong version: got %v", err)
	}

	noError(t, s.Close())
	if _, err := s.Usage(ctx, rlserver.Request{Client: "acme"}); !errors.Is(err, rlserver.ErrClosed) {
		t.Errorf("Usage after Close: got %v", err)
	}
	s = startServer(t, options)
	if record, ok := s.Record("acme"); !ok || record.Tier != "pro" || record.Version != version {
		t.Errorf("got %+v, want version %d", record, version)
	}
	if all := slices.Collect(s.Records("b")); len(all) != 1 || all[0].Name != "zeta" {
		t.Errorf("the records from b are %+v", all)
	}
	usage, err := s.Usage(ctx, rlserver.Request{Client: "visitor", APIKey: "secret"})
	if err != nil || len(usage) != 1 || usage[0].Limit != 7 || usage[0].Granted != 2 || s.Policies()[0].Bucket != "yearly" {
		t.Errorf("got %+v, %v with %+v", usage, err, s.Policies())
	}
	if previous, again, err := s.Grant(ctx, "acme", "yearly", 0); previous != 2 || !again.Equal(end) || err != nil {
		t.Errorf("Grant: got %d, %v, %v; want 2, %v", previous, again, err, end)
	}
	for _, want := range []bool{true, false} {
		if existed, err := s.DeleteRecord(ctx, "acme"); existed != want || err != nil {
			t.Errorf("DeleteRecord: got %v, %v; want %v", existed, err, want)
		}
	}
}

// keyed returns the change that gives a client a tier and the API key secret.
func keyed(t *testing.T, name, tier, secret string) policy.RecordChange {
	t.Helper()
	key, err := policy.HashKey([]byte(secret))
	noError(t, err)
	return policy.RecordChange{Name: name, Tier: &tier, AddKeys: []policy.KeyHash{key}}
}
