package envoyconfig

import (
	"regexp"
	"strings"
	"testing"
	"unicode/utf8"

	"pgregory.net/rapid"
)

const tree = `domain: d
descriptors:
- {key: url, rate_limit: &some {unit: day, requests_per_unit: 1}}
- {key: url, value: /docs*, rate_limit: *some}
- {key: url, value: /docs/api*, rate_limit: *some}
- {key: url, value: /docs/faq, rate_limit: *some}
- {key: url, value: /docs/free, rate_limit: ~}
- {key: any, value: "", rate_limit: *some}
- {key: any, value: "*", rate_limit: *some}
- {key: id, value: 0042, rate_limit: *some}
- {key: id, value: no, rate_limit: *some}
- key: org
  rate_limit: *some
  descriptors:
  - {key: seat, rate_limit: *some}
  - {key: bare}
- key: org
  value: test-*
  share_threshold: true
  descriptors:
  - {key: job, rate_limit: *some}
---
domain: d
descriptors:
- {key: url, value: "*.png", rate_limit: {unit: day}}
`

// entries returns the entries of a descriptor such as "org=a seat=b".
func entries(descriptor string) (all []Entry) {
	for pair := range strings.FieldsSeq(descriptor) {
		key, value, _ := strings.Cut(pair, "=")
		all = append(all, Entry{Key: key, Value: value})
	}
	return all
}

func TestMatch(t *testing.T) {
	domains, _ := parse(t, tree)
	for _, test := range []struct {
		descriptor, label string
		matched           int
	}{
		{"", "", 0},
		{"url=/docs/faq", "url=/docs/faq", 1},
		{"url=/docs/api/a.png", "url=/docs*", 1}, // the first pattern, not the longest
		{"url=/docs/api*", "url=/docs/api*", 1},  // a pattern is also an exact value
		{"url=/docs", "url=/docs*", 1},
		{"url=/a.png", "url=*.png", 1},
		{"url=/Docs", "url", 1},
		{"url=", "url", 1},
		{"url=/docs/free", "", 1},
		{"URL=/docs", "", 0},
		{"any=", "any=*", 1},
		{"id=0042", "id=0042", 1},
		{"id=42", "", 0},
		{"id=no", "id=no", 1},
		{"id_no=", "", 0},
		{"org=a", "org", 1},
		{"org=a seat=b", "org,seat", 2},
		{"org=a bare=b", "", 2},
		{"org=a seat=b more=c", "", 2},
		{"seat=b org=a", "", 0},
		{"org=test-1 job=b", "org=test-*,job", 2},
		{"org=test-1 seat=b", "", 1}, // the node without a value is not tried afterwards
	} {
		rule, matched := domains[0].Match(entries(test.descriptor))
		label := ""
		if rule != nil {
			label = rule.Label
		}
		if label != test.label || matched != test.matched {
			t.Errorf("%s: got %q after %d entries, want %q after %d", test.descriptor, label, matched, test.label, test.matched)
		}
	}
}

func TestPatternsAgreeWithRegexp(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		text := rapid.StringMatching(`[ab?]{0,2}\*[ab*]{0,5}`).Draw(t, "pattern")
		want := regexp.MustCompile("^" + strings.ReplaceAll(regexp.QuoteMeta(text), `\*`, ".*") + "$")
		p := newPattern(&node{value: text})
		for _, value := range rapid.SliceOfN(rapid.StringMatching(`[ab]{0,7}`), 20, 20).Draw(t, "values") {
			if got := p.matches(value); got != want.MatchString(value) {
				t.Fatalf("%q matches %q: got %t", text, value, got)
			}
		}
	})
}

func TestLongLabelIsCut(t *testing.T) {
	key := "x" + strings.Repeat("é", 1000)
	domains, _ := parse(t, withNode("key: "+key+", rate_limit: {unit: day}"))
	if rule, _ := domains[0].Match([]Entry{{Key: key}}); len(rule.Label) > maxPath+len("...") || !utf8.ValidString(rule.Label) {
		t.Errorf("got label %q", rule.Label)
	}
}

func TestBuckets(t *testing.T) {
	domains, _ := parse(t, tree)
	bucket := func(domain string, window int64, descriptor string) string {
		all := entries(descriptor)
		domains[0].Match(all)
		key, kept := strings.CutPrefix(string((&Domain{Name: domain}).AppendBucket([]byte("before"), window, all)), "before")
		if !kept || key[0] != 0 || len(key) > maxBucket {
			t.Errorf("%s: got key %q", descriptor, key)
		}
		return key
	}
	// Keys are stored in snapshots, so their format must not change.
	if got, want := bucket("d", 1, "org=test-1 job=b"), "\x00\x01d\x02\x03org\x06test-*\x03job\x01b"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	long := strings.Repeat("x", maxBucket)
	seen := map[string]int{}
	for i, key := range []string{
		bucket("d", 1, "a=bc"), bucket("d", 1, "ab=c"), bucket("d", 1, "a=b c="), bucket("d", 2, "a=bc"), bucket("e", 1, "a=bc"),
		bucket("d", 1, "url=/docs/1"), bucket("d", 1, "url=/docs/2"), bucket("d", 1, "a="+long+"1"), bucket("d", 1, "a="+long+"2"),
	} {
		if first, ok := seen[key]; ok {
			t.Errorf("buckets %d and %d have the same key", first, i)
		}
		seen[key] = i
	}
}

func TestMatchDoesNotAllocate(t *testing.T) {
	domains, _ := parse(t, tree)
	all, key := entries("org=test-1 job="+strings.Repeat("x", maxBucket)), make([]byte, 0, 2*maxBucket)
	if n := testing.AllocsPerRun(10, func() {
		domains[0].Match(all)
		key = (&Domain{Name: "d"}).AppendBucket(key[:0], 1, all)
	}); n > 0 {
		t.Errorf("got %v allocations", n)
	}
}
