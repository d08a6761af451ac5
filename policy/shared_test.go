package policy

import (
	"bytes"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/limit"
)

func TestSharedBucketKeys(t *testing.T) {
	for _, per := range []string{"", " PER -", " PER endpoint"} {
		options := rate + " ONLOSS empty" + per
		base, override := mustRead(t, "base"+options), mustRead(t, "override BUCKET base CLIENT c"+options)
		req := request("endpoint=/x")
		key := override.Bucket(nil, req)
		if !bytes.Equal(key, base.Bucket(nil, req)) || !bytes.Equal(override.Home(nil, req), base.Home(nil, req)) {
			t.Errorf("%s: the key %q or its slot is not shared", per, key)
		}
		if name, _, _, complete := ParseBucket(override.ShownKey(key, 0)); name != "override" || !complete {
			t.Errorf("%s: the statistics name %q", per, name)
		}
		// The bucket stays strict while any policy charges it, even if another one takes its name.
		v := new(View).Set(base, override).Set(mustRead(t, "base BUCKET elsewhere"+rate))
		if !v.Strict(key) || v.Delete("override").Strict(key) {
			t.Errorf("%s: the bucket does not follow its last policy", per)
		}
	}
	if own := mustRead(t, "p BUCKET p"+rate); own.CallerWord() != "" || !own.Equal(&mustRead(t, "p"+rate).Policy) {
		t.Error("a policy's own name is not the default of BUCKET")
	}
}

func TestSharedBucketsMustAgree(t *testing.T) {
	const base = "LIMIT 5 WINDOW 1h ALGO fixed-window"
	for options, want := range map[string]string{
		base + " TIER pro PRIORITY 3 ONERROR open MODE off EXPIRES 1h": "",
		"LIMIT 50 WINDOW 60m ALGO fixed-window PER client":             "",
		base + " SCOPE s":                     `SCOPE must be as in policy "a", which shares the bucket "b" and has no SCOPE; got SCOPE s`,
		base + " PER -":                       "PER must",
		base + " PREFIX4 24":                  "PREFIX4 must",
		base + " PREFIX6 48":                  "PREFIX6 must",
		base + " COST tokens":                 "COST must",
		base + " PENALTY 1m":                  "PENALTY must",
		base + " ONLOSS empty":                "ONLOSS must",
		base + " ANCHOR 2026-01-01T00:30":     "ANCHOR must",
		base + " ZONE Asia/Kolkata":           "ZONE must",
		"LIMIT 5 WINDOW 1h":                   "ALGO must",
		"LIMIT 5 WINDOW 2h ALGO fixed-window": "WINDOW must",
		base + " MODE shadow":                 "shadow",
	} {
		v := policies(t, "a BUCKET b "+base)
		for _, text := range []string{"b " + options, "c BUCKET b " + options} { // by its name, or by BUCKET
			r, err := read(text)
			if err == nil {
				err = v.Check(r)
				if _, applied := v.Apply(v.Diff([]*Rule{r}, true), 2); (applied == nil) != (err == nil) {
					t.Errorf("%s: Check says %v, and Apply %v", text, err, applied)
				}
			}
			if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
				t.Errorf("%s: got %v, want %s", text, err, want)
			}
		}
	}
	for _, text := range []string{"p LIMIT 0 BUCKET b", "p EXEMPT BUCKET b", "p BUCKET " + strings.Repeat("x", MaxName+1) + rate} {
		if _, err := read(text); err == nil || !strings.HasPrefix(err.Error(), "BUCKET") {
			t.Errorf("%s: %v", text, err)
		}
	}
	if err := policies(t, "a BUCKET b").Check(mustRead(t, "b LIMIT 0")); err != nil {
		t.Errorf("a block has no bucket, but: %v", err)
	}
}

func TestSharedBucketsChangeTogether(t *testing.T) {
	file := func(windowA, windowB string) ([]*Rule, error) {
		set, _, err := CheckSet(strings.NewReader("policies:\n- {name: a, bucket: x, limit: 1, window: "+windowA+"}\n"+
			"- name: b\n  bucket: x\n  limit: 2\n  window: "+windowB+"\n"), limit.DefaultBounds())
		return set, err
	}
	if _, err := file("1m", "1h"); err == nil || !strings.Contains(err.Error(), "(line 6): WINDOW must be as in") {
		t.Errorf("got %v", err)
	}
	v := policies(t, "a BUCKET x", "b BUCKET x")
	set, err := file("1h", "1h")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := v.Apply(v.Diff(set, false), 2); err != nil {
		t.Error(err)
	}
	// A file leaves a temporary policy alone, although that comes last.
	v = v.Set(mustRead(t, "z BUCKET x EXPIRES 2030-01-01T00:00:00Z"+rate))
	if _, err := v.Apply(v.Diff(set, false), 2); err == nil || !strings.Contains(err.Error(), `as in policy "z"`) {
		t.Errorf("got %v", err)
	}
}

func TestSharedBucketAppliesOnce(t *testing.T) {
	for _, c := range []struct{ all, login, want string }{
		{"LIMIT 2", "LIMIT 5", "all"},
		{"LIMIT 5", "LIMIT 2", "login"},
		{"LIMIT 2 PER endpoint", "LIMIT 5 PER endpoint", "all login"}, // /LOGIN and /login
	} {
		v := policies(t, "all WINDOW 1m "+c.all, "login ENDPOINT /login BUCKET all WINDOW 1m "+c.login)
		if got := applying(v, looseRequest("/LOGIN")); got != c.want || len(v.Resolve(looseRequest("/LOGIN"), nil)) != len(strings.Fields(got)) {
			t.Errorf("%+v: %q apply", c, got)
		}
	}
}
