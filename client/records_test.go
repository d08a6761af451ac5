package client_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/rlserver/rlserver/client"
)

func setRecord(t *testing.T, c *client.Client, change client.RecordChange) int64 {
	t.Helper()
	version, err := c.SetRecord(t.Context(), change)
	if err != nil {
		t.Fatalf("%s: %v", change.Name, err)
	}
	return version
}

// quota returns a policy for a tier that shares the bucket "quota". Its window does not end during a test.
func quota(tier string, units int64) client.Policy {
	return client.Policy{
		Name: tier, Tier: tier, Bucket: "quota", Limit: client.Limit{Units: units, Algorithm: client.FixedWindow},
		Months: 12, Anchor: time.Now().UTC().AddDate(0, -6, 0).Format("2006-01") + "-01",
	}
}

func TestRecordRoundTrip(t *testing.T) {
	t.Parallel()
	_, c := withPolicies(t, nil)
	ctx := t.Context()
	expectRecord := func(want client.Record) {
		t.Helper()
		got, found, err := c.Record(ctx, "acme")
		sorted := cmpopts.SortSlices(func(a, b string) bool { return a < b })
		if diff := cmp.Diff(want, got, sorted); diff != "" || !found || err != nil {
			t.Error(diff, found, err)
		}
	}
	want := client.Record{
		Name: "acme", Tier: "pro", Attrs: []client.Attr{{"region", "eu"}}, Anchor: "2026-01-31",
		KeyHashes: []string{client.KeyHash("one"), client.KeyHash("two")},
	}
	want.Version = setRecord(t, c, client.RecordChange{
		Name: "acme", Tier: &want.Tier, Attrs: want.Attrs, Anchor: &want.Anchor,
		AddKeys: []string{"one"}, AddKeyHashes: want.KeyHashes[1:], IfVersion: new(int64),
	})
	expectRecord(want)

	want.Version = setRecord(t, c, client.RecordChange{
		Name: "acme", Anchor: new(""), DelKeyHashes: want.KeyHashes[:1], IfVersion: &want.Version,
	})
	want.Anchor = ""
	want.KeyHashes = want.KeyHashes[1:]
	expectRecord(want)

	for _, refused := range []struct {
		change client.RecordChange
		want   error
	}{
		{client.RecordChange{Name: "acme", Tier: new("free"), IfVersion: new(int64)}, client.ErrConflict},
		{client.RecordChange{Name: "eve", AddKeys: []string{"two"}}, client.ErrInvalid},
		{client.RecordChange{Name: "eve", AddKeyHashes: []string{"two"}}, client.ErrInvalid},
		{client.RecordChange{Name: "eve", AddKeys: slices.Repeat([]string{"two"}, 600)}, client.ErrInvalid},
	} {
		if _, err := c.SetRecord(ctx, refused.change); !errors.Is(err, refused.want) || strings.Contains(err.Error(), "two") {
			t.Errorf("%v, want %v without the key", err, refused.want)
		}
	}

	version := setRecord(t, c, client.RecordChange{Name: "acme", Tier: new("free"), Replace: true})
	expectRecord(client.Record{Name: "acme", Tier: "free", Version: version})
	for _, want := range []bool{true, false} {
		if existed, err := c.DeleteRecord(ctx, "acme"); existed != want || err != nil {
			t.Errorf("DeleteRecord: %t, %v", existed, err)
		}
	}
	if _, found, err := c.Record(ctx, "acme"); found || err != nil {
		t.Errorf("after DeleteRecord: %t, %v", found, err)
	}
}

func TestGrantAndUsage(t *testing.T) {
	t.Parallel()
	s, c := withPolicies(t, nil, quota("free", 10), quota("pro", 100))
	ctx := t.Context()
	if p, _, err := c.Policy(ctx, "pro"); p.Bucket != "quota" {
		t.Errorf("Policy: %+v, %v", p, err)
	}
	setRecord(t, c, client.RecordChange{Name: "acme", Tier: new("free"), AddKeys: []string{"s3cret"}})
	request := keyed("192.0.2.1", "s3cret")
	if d, err := c.Check(ctx, request, client.Cost(7)); !d.Allowed {
		t.Fatal(d, err)
	}
	setRecord(t, c, client.RecordChange{Name: "acme", Tier: new("pro")})
	_, _, firstErr := c.SetGrant(ctx, "acme", "pro", 20)
	previous, end, err := c.SetGrant(ctx, "acme", "pro", 50)
	if previous != 20 || end.UTC().Day() != 1 || !end.After(time.Now()) || errors.Join(firstErr, err) != nil {
		t.Errorf("SetGrant: %d, %s, %v, %v", previous, end, firstErr, err)
	}
	record, _, err := c.Record(ctx, "acme")
	if diff := cmp.Diff([]client.Grant{{Bucket: "quota", Units: 50, End: end}}, record.Grants); diff != "" {
		t.Error(diff, err)
	}
	usage, err := c.Usage(ctx, request)
	want := []client.PolicyUsage{{Policy: "pro", Limit: 150, Used: 7, Remaining: 143, Granted: 50, End: end}}
	if diff := cmp.Diff(want, usage, cmpopts.IgnoreFields(client.PolicyUsage{}, "Reset", "Start")); diff != "" {
		t.Fatal(diff, err)
	}
	if usage[0].Reset < 100*24*time.Hour {
		t.Errorf("Reset is %s, want about half a year", usage[0].Reset)
	}

	// Another client of the same tier must not get the grant from a fallback.
	learn(t, c, client.Request{Client: "acme", Tier: "pro"}, "pro")
	s.kill(t)
	if d := expect(t, c, client.Request{Client: "bob", Tier: "pro"}, true, "pro"); d.Units != 100 {
		t.Errorf("the fallback has a limit of %d", d.Units)
	}
	_, usageErr := c.Usage(ctx, request)
	_, setErr := c.SetRecord(ctx, client.RecordChange{Name: "acme", AddKeys: []string{"s3cret"}})
	_, _, getErr := c.Record(ctx, "acme")
	_, deleteErr := c.DeleteRecord(ctx, "acme")
	_, _, grantErr := c.SetGrant(ctx, "acme", "pro", 1)
	for _, err := range []error{usageErr, setErr, getErr, deleteErr, grantErr} {
		if !errors.Is(err, client.ErrUnavailable) || strings.Contains(err.Error(), "s3cret") {
			t.Errorf("without a server: %v", err)
		}
	}
}
