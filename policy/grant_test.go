package policy

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/limit"
)

const monthly = " ALGO fixed-window WINDOW 1mo"

// utc converts a time such as 2027-01-31T09:00 to Unix nanoseconds.
func utc(t *testing.T, text string) int64 {
	t.Helper()
	parsed, err := time.Parse("2006-01-02T15:04", text)
	if err != nil {
		t.Fatal(err)
	}
	return parsed.UnixNano()
}

// specAt returns the spec of a client's bucket in a policy.
func specAt(v *View, name, client string, now int64) limit.Spec {
	rule, req := v.Get(name), request("client="+client, "endpoint=/x")
	req.Now = now
	bucket := Ask{Spec: rule.Spec}
	v.Personalize(&bucket, rule, req)
	return bucket.Spec
}

func withGrant(t *testing.T, v *View, client, name string, units, now int64) (_ *View, previous, end int64) {
	t.Helper()
	g, err := v.NewGrant(client, name, units, now)
	if err != nil {
		t.Fatal(err)
	}
	records := v.Records().Copy()
	if previous, err = records.SetGrant(g); err != nil {
		t.Fatal(err)
	}
	return v.WithRecords(records), previous, g.End
}

func TestRecordsAnchor(t *testing.T) {
	now := utc(t, "2027-02-10T00:00")
	for options, want := range map[string]string{
		monthly:                                   "2027-02-28T09:00",
		monthly + " ANCHOR 2026-01-15":            "2027-02-28T09:00",
		monthly + " ZONE Asia/Tokyo":              "2027-02-28T00:00",
		" ALGO fixed-window WINDOW 3mo":           "2027-04-30T09:00",
		" ALGO fixed-window WINDOW 1y":            "2027-10-31T09:00",
		" ALGO fixed-window WINDOW 1d ZONE UTC":   "2027-02-11T00:00",
		monthly + " PER -":                        "2027-03-01T00:00",
		monthly + " PER client,endpoint":          "2027-03-01T00:00",
		monthly + " PREFIX4 24 BUCKET by-network": "2027-03-01T00:00",
		monthly + " PREFIX6 48 BUCKET by-network": "2027-02-28T09:00",
	} {
		v := withRecords(t, policies(t, "p LIMIT 9"+options), RecordChange{Name: "10.0.0.1", Anchor: new("2026-10-31 09:00")})
		spec := specAt(v, "p", "10.0.0.1", now)
		if got := windowEnd(spec, now); got != utc(t, want) {
			t.Errorf("%s: the window ends at %s, want %s", options, formatTime(got), want)
		}
		if got, _, _ := v.Schedule(v.Get("p").Bucket(nil, request("client=10.0.0.1", "endpoint=/x")), now); got != spec {
			t.Errorf("%s: the bucket's key leads to another schedule", options)
		}
		if specAt(v, "p", "other", now) != v.Get("p").Spec {
			t.Errorf("%s: another client has got the anchor", options)
		}
	}
}

func TestGrants(t *testing.T) {
	v := policies(t, "free LIMIT 10 BUCKET month TIER free"+monthly, "pro LIMIT 100 BUCKET month TIER pro"+monthly, "other LIMIT 10 SCOPE s"+monthly)
	v = withRecords(t, v, RecordChange{Name: "c", Anchor: new("2026-01-20")})
	now, wantEnd := utc(t, "2027-01-05T00:00"), utc(t, "2027-01-20T00:00")
	expect := func(v *View, name, client string, at, want int64) {
		t.Helper()
		if spec := specAt(v, name, client, at); spec.Limit != want || spec.Burst != want {
			t.Errorf("%s has %+v in %s at %s, want %d", client, spec, name, formatTime(at), want)
		}
	}
	v, _, _ = withGrant(t, v, "c", "free", 7, now)
	v, previous, end := withGrant(t, v, "c", "month", 5, now)
	if previous != 7 || end != wantEnd {
		t.Errorf("it replaced %d, and ends at %s", previous, formatTime(end))
	}
	expect(v, "free", "c", now, 15)
	expect(v, "pro", "c", end-1, 105)
	expect(v, "pro", "c", end, 100)
	expect(v, "other", "c", now, 10)
	expect(v, "free", "cc", now, 10)

	// A grant outlasts its client's record, but no boundary that a change brings forward.
	expect(withRecords(t, v, RecordChange{Name: "c", Delete: true}), "free", "c", now, 15)
	moved := withRecords(t, v, RecordChange{Name: "c", Replace: true, Anchor: new("2026-01-10")})
	expect(moved, "free", "c", utc(t, "2027-01-09T00:00"), 15)
	expect(moved, "free", "c", utc(t, "2027-01-10T00:00"), 10)
	expect(v.Set(mustRead(t, "free LIMIT 10 BUCKET month WINDOW 1h ALGO fixed-window")), "free", "c", now+int64(time.Hour), 10)
	expect(v.Set(mustRead(t, "free LIMIT 10 BUCKET month WINDOW 1h")), "free", "c", now, 10)
	expect(v.Set(mustRead(t, "free LIMIT 999999999999 BUCKET month"+monthly)), "free", "c", now, limit.MaxUnits)

	if _, previous, _ := withGrant(t, v, "c", "free", 1, end); previous != 0 {
		t.Errorf("a grant that had ended counted as %d", previous)
	}
	if removed, previous, _ := withGrant(t, v, "c", "pro", 0, now); previous != 5 || removed.Records().GrantCount() != 0 {
		t.Errorf("0 replaced %d, and left %d grants", previous, removed.Records().GrantCount())
	}

	v, _, later := withGrant(t, v, "c", "other", 1, end)
	v, _, _ = withGrant(t, v, "cc", "other", 1, now)
	records := v.Records().Copy()
	if got := records.Grants("c"); len(got) != 2 || got[0].Bucket != "month" || got[1].Bucket != "other" {
		t.Errorf("the grants are %+v", got)
	}
	records.ExpireGrants(later-1, 10)
	if got := slices.Collect(records.AllGrants()); len(got) != 1 || got[0].End != later || records.GrantCount() != 1 {
		t.Errorf("%+v are left", got)
	}
}

func TestInvalidGrants(t *testing.T) {
	v := policies(t, "ok LIMIT 10 PREFIX4 24"+monthly, "tokens", "all LIMIT 1 PER -"+monthly, "routes LIMIT 1 PER client,endpoint"+monthly,
		"block LIMIT 0", "free EXEMPT", "over LIMIT 1 EXPIRES 2026-01-01T00:00:00Z"+monthly)
	for _, c := range []struct {
		client, name string
		units        int64
		want         string
	}{
		{"", "ok", 1, "client must be 1 to 512 bytes"},
		{"c", "none", 1, `POLICY must be the name of a policy or of a shared bucket, got "none"`},
		{"c", "over", 1, `POLICY must be the name of a policy or of a shared bucket, got "over"`},
		{"c", "tokens", 1, "POLICY must have ALGO fixed-window"},
		{"c", "all", 1, "POLICY must have"},
		{"c", "routes", 1, "POLICY must have"},
		{"c", "block", 1, "POLICY must have"},
		{"c", "free", 1, "POLICY must have"},
		{"10.0.0.1", "ok", 1, "POLICY must have"},
		{"c", "ok", -1, "units must be between 0 and 999999999990, got -1"},
		{"c", "ok", limit.MaxUnits, "units must be"},
	} {
		if _, err := v.NewGrant(c.client, c.name, c.units, utc(t, "2027-01-05T00:00")); err == nil || !strings.HasPrefix(err.Error(), c.want) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
