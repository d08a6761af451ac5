package policy

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/limit"
)

func viewFrom(t *testing.T, policies ...string) *View {
	t.Helper()
	v := new(View)
	for _, text := range policies {
		v = v.Set(mustRead(t, text))
	}
	return v
}

func TestOmittedLimitIsNoBlock(t *testing.T) {
	for _, p := range []Policy{{Name: "p"}, {Name: "p", Window: 1e9}, {Name: "p", Block: true, Limit: 1, Window: 1e9}} {
		if _, err := Compile(p, limit.DefaultBounds()); err == nil {
			t.Errorf("%+v compiles", p)
		}
	}
	for _, text := range []string{`{"client": "c"}`, `{"window": "1s"}`, `{"limit": null}`, `limit: ""`, "limit:", "limit: false"} {
		if _, err := ReadOne([]byte(text), "p", limit.DefaultBounds()); err == nil {
			t.Errorf("%s compiles", text)
		}
	}
}

func TestTemporaryOrder(t *testing.T) {
	v := viewFrom(t, "a LIMIT 0 EXPIRES 2031-01-01T00:00:00Z", "b LIMIT 0 EXPIRES 2030-01-01T00:00:00Z", "c LIMIT 0",
		"d LIMIT 0 EXPIRES 2029-01-01T00:00:00Z", "d LIMIT 0 EXPIRES 2032-01-01T00:00:00Z", "e LIMIT 0 EXPIRES 2029-01-01T00:00:00Z", "e LIMIT 0")
	for want, v := range map[string]*View{"bad": v, "bd": v.Delete("a"), "": {}} {
		got := ""
		for r := range v.Temporary() {
			got += r.Name
		}
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestFileLeavesTemporaryPolicies(t *testing.T) {
	v := viewFrom(t, "omitted LIMIT 0 EXPIRES 2031-01-01T00:00:00Z", "named LIMIT 0 EXPIRES 2031-01-01T00:00:00Z", "old LIMIT 0")
	set, _, err := CheckSet(strings.NewReader(`policies:
- {name: named, limit: 5, window: 1s}
- {name: past, limit: 0, expires: 2029-01-01T00:00:00Z}
- {name: sale, limit: 9, window: 1s, expires: 2031-01-01 01:00:00+01:00}`), limit.DefaultBounds())
	if err != nil {
		t.Fatal(err)
	}
	set, notes := v.Applicable(set, time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC).UnixNano())
	var changes []string
	for _, c := range v.Diff(set, false) {
		changes = append(changes, c.String())
	}
	if want := []string{"- old  LIMIT 0", "+ sale  LIMIT 9 WINDOW 1s EXPIRES 2031-01-01T00:00:00Z"}; !slices.Equal(changes, want) {
		t.Errorf("the changes are %q, want %q", changes, want)
	}
	want := []string{"policy named of the file is not applied, because a temporary", "policy past of the file is not applied, because it expired", "temporary policy omitted stays"}
	if !slices.EqualFunc(notes, want, strings.HasPrefix) {
		t.Errorf("the notes are %q, want %q", notes, want)
	}
	_, _, err = CheckSet(strings.NewReader("policies:\n- name: p\n  limit: 0\n  expires: 1h"), limit.DefaultBounds())
	if err == nil || !strings.Contains(err.Error(), "(line 4): EXPIRES in a file must be a time") {
		t.Errorf("a duration in a file: %v", err)
	}
}

func TestNewerSkipsBlocks(t *testing.T) {
	old := mustRead(t, "p LIMIT 1 WINDOW 1s").WithVersion(1)
	v := new(View).Set(old).Set(mustRead(t, "p LIMIT 0").WithVersion(2)).Set(mustRead(t, "p LIMIT 0 WINDOW 1s").WithVersion(3))
	for known := range uint64(3) {
		if r := v.Newer(old.Bucket(nil, &Request{Client: []byte("c")}), known); r != nil {
			t.Errorf("an owner would decide with %+v after version %d", r.Spec, known)
		}
	}
}
