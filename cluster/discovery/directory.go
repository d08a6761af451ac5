package discovery

import (
	"net"
	"slices"
	"sync"
)

// settleAfter is the number of consecutive observations after which a member stops being a choice. A node that is
// cut off loses its peers one by one, and must not draw clients to itself in between. Its peers return likewise.
const settleAfter = 3

// Config connects a Directory to its node.
type Config struct {
	Self    string // the node's ID
	Addrs   Addrs
	Ready   func() bool // the node is neither starting, stopping nor drained as unfit
	Decides func() bool // the node has started
	Changed func(Change)
}

// Change says that clients should leave some members. About a second after a member has failed, all nodes publish
// it as +sdown and the same +switch-master. A dismissal closes the node's Redis connections once, except those with
// subscriptions.
type Change struct {
	Left    []Member
	Choices []Member // where they should go
	// Dismiss is true if this node is one of Left, and clients of the cluster use the discovery. Most libraries
	// ask again only when their connection closes.
	Dismiss bool
}

// Directory holds a node's answer to clients. It is safe for concurrent use.
type Directory struct {
	cfg Config

	mu      sync.Mutex
	members []Member // of the last observation
	choices []Member // the answer, which lags behind members until they have settled
	losses  int      // consecutive observations in which one of choices was missing
	inUse   bool
}

// New returns a Directory that knows only its own node.
func New(cfg Config) *Directory {
	return &Directory{cfg: cfg, members: []Member{{ID: cfg.Self, Heard: true}}}
}

// Observe takes the state of all members after a round of pings. It returns what this node should tell them.
func (d *Directory) Observe(members []Member) Contact {
	d.mu.Lock()
	defer d.mu.Unlock()
	if index(members, d.cfg.Self) >= 0 {
		d.members = members
	}
	d.inUse = d.inUse || slices.ContainsFunc(members, func(m Member) bool { return m.InUse })
	next := d.choose()
	d.losses++
	if d.losses >= settleAfter || len(d.missingFrom(next)) == 0 {
		d.adopt(next)
	}
	return d.members[index(d.members, d.cfg.Self)].Contact
}

// Leave sends the clients elsewhere at once, if there is another choice. Config.Ready must be false by now.
func (d *Directory) Leave() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.adopt(d.choose())
}

// Answer is what a client learns. It has only members with an address of the kind that the client uses.
type Answer struct {
	Master *Member // nil if no node can serve the client yet
	Others []Member
}

// Ask returns the answer for a client that does or does not use TLS. It names the home, or else its heir. Otherwise a node
// names itself whenever it can, because some libraries take every new answer for a failover.
func (d *Directory) Ask(secure bool) (a Answer) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.inUse = true
	if next := d.choose(); len(d.missingFrom(next)) == 0 {
		d.choices = next // this node may have become ready since the last observation
	}
	self := d.members[index(d.members, d.cfg.Self)]
	for _, m := range d.members {
		if m.ID != self.ID && m.For(secure) != "" {
			a.Others = append(a.Others, m)
		}
	}
	a.Master = First(d.choices, secure)
	noneFits := a.Master == nil && len(d.choices) > 0
	ranks := a.Master != nil && a.Master.Rank > 0
	isChoice := index(d.choices, self.ID) >= 0 && !ranks
	if isChoice || noneFits {
		a.Master = &self
	}
	return a
}

// First returns the first member with an address for a client that does or does not use TLS, or nil.
func First(members []Member, secure bool) *Member {
	for _, m := range members {
		if m.For(secure) != "" {
			return &m
		}
	}
	return nil
}

// choose updates this node's own Contact, and returns the choices that the last observation gives.
func (d *Directory) choose() []Member {
	hasListener := d.cfg.Addrs != Addrs{}
	welcomes := hasListener && d.cfg.Ready() && majority(d.members, Member.heard)
	d.members = slices.Clone(d.members) // callers may still read earlier choices
	d.members[index(d.members, d.cfg.Self)].Contact = Contact{Addrs: d.cfg.Addrs, Welcomes: welcomes, InUse: d.inUse}
	return view{self: d.cfg.Self, members: d.members, decides: d.cfg.Decides()}.choices()
}

// missingFrom returns the present choices that next lacks.
func (d *Directory) missingFrom(next []Member) (missing []Member) {
	for _, m := range d.choices {
		if index(next, m.ID) < 0 {
			missing = append(missing, m)
		}
	}
	return missing
}

// adopt makes next the answer. It reports the change under the lock, so that reports keep their order.
func (d *Directory) adopt(next []Member) {
	left := d.missingFrom(next)
	d.choices, d.losses = next, 0
	if len(left) > 0 && len(next) > 0 {
		d.cfg.Changed(Change{Left: left, Choices: next, Dismiss: d.inUse && index(left, d.cfg.Self) >= 0})
	}
}

// Addrs holds a node's addresses for Redis clients. An address is empty if the node lacks that listener.
type Addrs struct {
	Plain string `json:"plain,omitempty"`
	TLS   string `json:"tls,omitempty"`
}

// For returns the address for a client that does or does not use TLS.
func (a Addrs) For(secure bool) string {
	if secure {
		return a.TLS
	}
	return a.Plain
}

// Announced returns the addresses at which clients reach the listeners a. announce is --announce-addr, and may be
// empty. It stands for the plain listener, unless there is none or it has the port of the TLS listener. The other
// listener keeps its port.
func (a Addrs) Announced(announce string) Addrs {
	if announce == "" || a == (Addrs{}) {
		return Addrs{Plain: a.Plain, TLS: Reachable(a.TLS, a.Plain)}
	}
	_, port, _ := net.SplitHostPort(announce)
	_, tlsPort, _ := net.SplitHostPort(a.TLS)
	if a.Plain == "" || port == tlsPort {
		return Addrs{Plain: onHostOf(announce, a.Plain), TLS: announce}
	}
	return Addrs{Plain: announce, TLS: onHostOf(announce, a.TLS)}
}

// onHostOf returns the port of listener on the announced host. A listener on a loopback address keeps that.
func onHostOf(announce, listener string) string {
	host, port, err := net.SplitHostPort(listener)
	if err != nil || net.ParseIP(host).IsLoopback() {
		return listener
	}
	announced, _, _ := net.SplitHostPort(announce)
	return net.JoinHostPort(announced, port)
}

// Reachable returns addr. If its host is a wildcard such as 0.0.0.0, the host of known replaces it.
func Reachable(addr, known string) string {
	if host, _, _ := net.SplitHostPort(addr); known != "" && net.ParseIP(host).IsUnspecified() {
		return onHostOf(known, addr)
	}
	return addr
}
