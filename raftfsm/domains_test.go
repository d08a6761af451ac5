package raftfsm

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/policy/envoyconfig"
)

// domains compiles YAML documents.
func domains(tb testing.TB, text string) []*envoyconfig.Domain {
	tb.Helper()
	all, _, err := envoyconfig.Parse([]byte(text), bounds())
	if err != nil {
		tb.Fatal(err)
	}
	return all
}

// versions lists the domains of v as "name=version".
func versions(v *View) string {
	var all []string
	for _, d := range v.Domains.All() {
		all = append(all, fmt.Sprintf("%s=%d", d.Name, d.Version))
	}
	return strings.Join(all, " ")
}

// A member, a member that starts from a Raft snapshot, and gateways agree after every change.
func TestDomainReplace(t *testing.T) {
	m, gateway := newMachine(t), NewFollower(nodeID(9))
	for _, step := range []struct {
		text string
		keep bool
		want string
	}{
		{"domain: a\n---\ndomain: b\n", false, "a=1 b=1"},
		{"domain: c\n", true, "a=1 b=1 c=2"},
		{"domain: a\n---\ndomain: c\nshadow: true\n", false, "a=1 c=3"},
		{"[]", true, "a=1 c=3"},
		{"[]", false, ""},
	} {
		m.must(DomainReplace{domains(t, step.text), step.keep})
		started := NewFollower(nodeID(8))
		syncFollower(t, m, gateway)
		syncFollower(t, m, started)
		for _, v := range []*View{m.View(), restored(t, m.bytes(), m.index).View(), gateway.View(), started.View()} {
			if got := versions(v); got != step.want || !bytes.Equal(stateBytes(t, v), stateBytes(t, m.View())) {
				t.Errorf("after %q, the domains are %q, want %q and the member's state", step.text, got, step.want)
			}
		}
	}
}

// With Keep, the stored domains never grow beyond what one request can apply again.
func TestDomainsStayBounded(t *testing.T) {
	const head, separator = "domain: a\n#\n", "---\n"
	sized := func(name string, size int) string {
		return "domain: " + name + "\n#" + strings.Repeat("x", size-len(head)) + "\n"
	}
	// aliased describes 131,070 descriptors in a few lines.
	aliased := func(name string) string {
		list := "[]"
		for i := range 16 {
			list = fmt.Sprintf("[{key: a, descriptors: &l%d %s}, {key: b, descriptors: *l%d}]", i, list, i)
		}
		return "domain: " + name + "\ndescriptors: " + list + "\n"
	}
	for _, c := range []struct{ first, tooLarge, fits, want string }{
		{sized("a", envoyconfig.MaxBytes-100-len(separator)), sized("b", 101), sized("b", 100), "4194305 bytes"},
		{aliased("a"), aliased("b"), "domain: b\n", "262140 descriptors"},
	} {
		m := newMachine(t)
		m.must(DomainReplace{domains(t, c.first), true})
		if r := m.do(DomainReplace{domains(t, c.tooLarge), true}); !strings.Contains(r.Reason, c.want) || versions(m.View()) != "a=1" {
			t.Errorf("got %q and the domains %s, want a refusal for %s", r.Reason, versions(m.View()), c.want)
		}
		m.must(DomainReplace{domains(t, c.fits), true})
		if size := len(m.View().Domains.Text()); size > envoyconfig.MaxBytes {
			t.Errorf("the domains have %d bytes", size)
		}
	}
}

func TestUndecodableDomains(t *testing.T) {
	for want, texts := range map[string][]string{
		"cannot be compiled": {"domain: a\nlimit: 1\n"},
		"has 2 domains":      {"domain: a\n---\ndomain: b\n"},
		"out of order":       {"domain: a\n", "domain: a\n"},
	} {
		var c DomainReplace
		for _, text := range texts {
			c.Domains = append(c.Domains, &envoyconfig.Domain{Text: text})
		}
		if _, _, err := Decode(Encode(requestID(1), c)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", texts, err, want)
		}
	}
}
