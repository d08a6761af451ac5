package raftfsm

import (
	"fmt"

	"github.com/rlserver/rlserver/internal/envoyconfig"
)

// DomainReplace is the command that atomically replaces the Envoy domains. A domain whose text is
// unchanged keeps its version.
type DomainReplace struct {
	Domains []*envoyconfig.Domain // sorted by name, without duplicates
	Keep    bool                  // keep existing domains that are not in Domains
}

func (DomainReplace) kind() Type    { return TypeDomainReplace }
func (DomainReplace) version() byte { return 1 }
func (c DomainReplace) append(b []byte) []byte {
	b = appendNumber(appendBool(b, c.Keep), uint64(len(c.Domains)))
	for _, domain := range c.Domains {
		b = appendText(b, domain.Text)
	}
	return b
}

func readDomainReplace(d *decoder) DomainReplace {
	c := DomainReplace{Keep: d.bool()}
	for range d.count() {
		domain := readDomain(d)
		if d.err != nil {
			return c
		}
		if n := len(c.Domains); n > 0 && c.Domains[n-1].Name >= domain.Name {
			d.fail(fmt.Errorf("domain %q is out of order", domain.Name))
			return c
		}
		c.Domains = append(c.Domains, domain)
	}
	return c
}

func (c DomainReplace) apply(s *state, index uint64) Result {
	next := s.domains.Replace(c.Domains, c.Keep, index)
	if err := next.CheckSize(); err != nil {
		return refuse("%v", err)
	}
	s.domains = next
	return Result{Version: index}
}

// readDomain reads the YAML text of a domain and compiles it.
func readDomain(d *decoder) *envoyconfig.Domain {
	domain, err := envoyconfig.Compile(d.text())
	if err != nil {
		d.fail(fmt.Errorf("a domain cannot be compiled: %w", err))
	}
	return domain
}

// appendDomains encodes the payload of sectionDomains: the version and text of each domain.
func appendDomains(b []byte, domains []*envoyconfig.Domain) []byte {
	b = appendNumber(b, uint64(len(domains)))
	for _, domain := range domains {
		b = appendText(appendNumber(b, domain.Version), domain.Text)
	}
	return b
}

func readDomains(d *decoder) *envoyconfig.Set {
	var domains []*envoyconfig.Domain
	for range d.count() {
		version := d.number()
		domain := readDomain(d)
		if d.err != nil {
			return nil
		}
		domains = append(domains, domain.WithVersion(version))
	}
	return envoyconfig.NewSet(domains)
}
