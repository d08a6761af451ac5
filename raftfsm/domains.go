package raftfsm

import (
	"fmt"

	"github.com/rlserver/rlserver/internal/base/wire"
	"github.com/rlserver/rlserver/policy/envoyconfig"
)

// DomainReplace is the command that atomically replaces the Envoy domains. A domain whose text is
// unchanged keeps its version.
type DomainReplace struct {
	Domains []*envoyconfig.Domain // sorted by name, without duplicates
	Keep    bool                  // keep existing domains that are not in Domains
}

func (DomainReplace) kind() Type { return typeDomainReplace }
func (c DomainReplace) append(b []byte) []byte {
	return wire.AppendList(wire.AppendBool(b, c.Keep), c.Domains, appendDomain)
}

func readDomainReplace(d *decoder) DomainReplace {
	name := func(domain *envoyconfig.Domain) string { return domain.Name }
	return DomainReplace{Keep: d.bool(), Domains: readSorted(d, "domain", readDomain, name)}
}

func (c DomainReplace) apply(s *state, index uint64) Result {
	next := s.Domains.Replace(c.Domains, c.Keep, index)
	if err := next.CheckSize(); err != nil {
		return refuse("%v", err)
	}
	s.Domains = next
	return Result{Version: index}
}

func appendDomain(b []byte, domain *envoyconfig.Domain) []byte { return appendText(b, domain.Text) }

// readDomain reads the YAML text of a domain and compiles it.
func readDomain(d *decoder) *envoyconfig.Domain {
	domain, err := envoyconfig.Compile(d.text())
	if err != nil {
		d.Fail(fmt.Errorf("a domain cannot be compiled: %w", err))
	}
	return domain
}

// saveDomains writes the version and text of each domain, unless there is none.
func (s *state) saveDomains(write func([]byte)) {
	if domains := s.Domains.All(); len(domains) > 0 {
		write(wire.AppendList(nil, domains, func(b []byte, domain *envoyconfig.Domain) []byte {
			return appendDomain(appendNumber(b, domain.Version), domain)
		}))
	}
}

func (s *state) restoreDomains(d *decoder) {
	s.Domains = envoyconfig.NewSet(wire.ReadList(d, readVersioned(readDomain)))
}
