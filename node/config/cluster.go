package config

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"os"
	"regexp"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/rlserver/rlserver/cluster/bus"
	"github.com/rlserver/rlserver/policy"
)

// Cluster holds the node's data directory and the settings for its cluster.
type Cluster struct {
	Dir             string
	busAddr         string // listen address for other nodes; if empty, derived from --addr
	AnnounceAddr    string
	AnnounceBusAddr string
	join            string
	peers           string
	bootstrapExpect int
	Voters          int
	FailureZone     string
	TrustClock      bool
	AutoReplace     bool
	AutoDrain       bool
	AutoRemove      time.Duration // 0 means never
	secretFile      string
	RaftMultiplier  int
	onError         string
	Redirect        bool
	role            string
	gatewayFile     string
	busCert         string
	busKey          string
	busCA           string

	secrets atomic.Pointer[busSecrets]       // nil if the bus uses certificates, and on a standalone node
	certs   *reloadableCert[bus.Credentials] // nil if the bus uses secrets, and on a standalone node
}

// IsMember reports whether the node is a cluster member: neither standalone nor a gateway.
func (c *Cluster) IsMember() bool {
	return c.role == "server" && (c.secrets.Load() != nil || c.certs != nil)
}

// IsGateway reports whether --role is gateway.
func (c *Cluster) IsGateway() bool { return c.role == "gateway" }

// Mode returns "standalone", "cluster" or "gateway".
func (c *Cluster) Mode() string {
	switch {
	case c.IsGateway():
		return "gateway"
	case !c.IsMember():
		return "standalone"
	}
	return "cluster"
}

// Join returns the addresses in --join.
func (c *Cluster) Join() []string { return splitList(c.join) }

// Peers returns the addresses in --peers.
func (c *Cluster) Peers() []string { return splitList(c.peers) }

// BootstrapsAlone reports whether the node creates a cluster of one for other nodes to join.
func (c *Cluster) BootstrapsAlone() bool { return c.bootstrapExpect == 1 && c.peers == "" }

// BusAddr returns the address on which this node listens for other nodes. That is --bus-addr if
// set, and otherwise addr (the address for clients) with 10000 added to its port. Port 0 stays 0.
func (c *Cluster) BusAddr(addr string) (string, error) {
	if c.busAddr != "" {
		return c.busAddr, nil
	}
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return "", errors.New("--bus-addr must be given if --addr is empty: name the address at which the other nodes " +
			"reach this one, such as --bus-addr 10.0.0.1:17379")
	}
	n, err := strconv.Atoi(port)
	if err != nil || n+10000 > 65535 {
		return "", fmt.Errorf("--bus-addr must be given: the port of --addr (%s) + 10000 is not a valid port", port)
	}
	if n == 0 {
		return net.JoinHostPort(host, "0"), nil
	}
	return net.JoinHostPort(host, strconv.Itoa(n+10000)), nil
}

var fallbackNames = [...]string{
	policy.OnErrorOpen:   "open",
	policy.OnErrorClosed: "closed",
	policy.OnErrorLocal:  "local",
	policy.OnErrorError:  "error",
}

// FallbackName returns the --on-error word for a fallback: the way to decide a request when the
// node that owns its key does not answer. For policy.OnErrorDefault, it returns "local".
func FallbackName(how policy.OnError) string {
	return fallbackNames[cmp.Or(how, policy.OnErrorLocal)]
}

// Fallback returns the parsed --on-error: how to decide a request when the node that owns its key
// does not answer. It returns policy.OnErrorDefault if the flag's value is invalid.
func (c *Cluster) Fallback() policy.OnError {
	return policy.OnError(max(slices.Index(fallbackNames[:], c.onError), 0))
}

// validate returns all mistakes in --dir and the cluster settings. It also loads the secrets or
// certificates with which nodes authenticate each other. addr is the value of --addr.
func (c *Cluster) validate(addr string) (errs []error) {
	bad := func(format string, a ...any) { errs = append(errs, fmt.Errorf(format, a...)) }
	switch c.role {
	case "server":
	case "gateway":
		return c.validateGateway()
	default:
		bad("--role must be server or gateway, got %q", c.role)
	}
	if c.Dir == "" {
		bad("--dir must name a directory")
	} else if _, err := os.Stat(c.Dir + "/."); err != nil && !errors.Is(err, os.ErrNotExist) {
		bad("--dir %s must be a directory that this user can open: %w", c.Dir, errors.Unwrap(err))
	}
	errs = append(errs, c.validateShared()...)
	errs = append(errs, c.readCertificates())
	if c.Voters < 1 || c.Voters > 7 || c.Voters%2 == 0 {
		bad("--voters must be 1, 3, 5 or 7, got %d", c.Voters)
	}
	if c.AutoRemove != 0 && c.AutoRemove < time.Second {
		bad("--auto-remove must be 0 (never) or at least 1s, got %s", c.AutoRemove)
	}
	if !regexp.MustCompile(`^[A-Za-z0-9._-]{0,63}$`).MatchString(c.FailureZone) {
		bad("--failure-zone may have at most 63 letters, digits, dots, hyphens and underscores, got %q", c.FailureZone)
	}
	peers := len(splitList(c.peers))
	switch {
	case c.join != "" && c.peers != "":
		bad("--join and --peers cannot be combined: the first joins a cluster, the second creates one")
	case c.peers != "" && c.bootstrapExpect != peers:
		bad("--peers names %d nodes, so --bootstrap-expect must be %d, got %d", peers, peers, c.bootstrapExpect)
	case c.peers == "" && c.bootstrapExpect > 1:
		bad("--bootstrap-expect %d needs --peers with that number of addresses", c.bootstrapExpect)
	case c.bootstrapExpect < 0:
		bad("--bootstrap-expect must not be negative, got %d", c.bootstrapExpect)
	}
	if c.secretFile == "" && c.busCert == "" {
		if c.gatewayFile != "" {
			bad("--gateway-secret-file needs --cluster-secret-file, or --role gateway: a standalone node has no gateways")
		}
		if c.FailureZone != "" {
			bad("--failure-zone needs --cluster-secret-file or --bus-cert: a standalone node has no replicas")
		}
		if c.Redirect {
			bad("--redirect needs --cluster-secret-file or --bus-cert: a standalone node cannot redirect clients")
		}
		if c.join != "" || c.peers != "" || c.bootstrapExpect > 0 {
			bad("--join, --peers and --bootstrap-expect need --cluster-secret-file or --bus-cert, so that the " +
				"nodes can authenticate each other")
		}
		return errs
	}
	busAddr, err := c.BusAddr(addr)
	errs = append(errs, err)
	for _, a := range []struct{ flag, addr, announce string }{
		{"addr", addr, c.AnnounceAddr}, {"bus-addr", busAddr, c.AnnounceBusAddr},
	} {
		if a.announce == "" && isWildcard(a.addr) {
			bad("--%s %s is a wildcard address, which other machines cannot connect to: --announce-%s must be given", a.flag, a.addr, a.flag)
		}
	}
	if c.busCert != "" {
		return errs
	}
	return append(errs, c.readSecrets())
}

// validateGateway returns all mistakes in the cluster settings for --role gateway. It also loads
// the secret or certificate with which the gateway authenticates to the cluster.
func (c *Cluster) validateGateway() []error {
	errs := append(c.validateShared(), c.readCertificates())
	for _, f := range []struct {
		name string
		set  bool
	}{
		{"cluster-secret-file", c.secretFile != ""},
		{"peers", c.peers != ""},
		{"bootstrap-expect", c.bootstrapExpect != 0},
		{"redirect", c.Redirect},
		{"failure-zone", c.FailureZone != ""},
		{"auto-replace", c.AutoReplace},
		{"auto-remove", c.AutoRemove != 0},
		{"auto-drain", !c.AutoDrain},
	} {
		if f.set {
			errs = append(errs, fmt.Errorf("--%s cannot be combined with --role gateway: it applies only to members", f.name))
		}
	}
	if c.join == "" {
		errs = append(errs, fmt.Errorf("--role gateway needs --join with the bus address of at least one member"))
	}
	switch {
	case c.busCert != "":
		return errs
	case c.gatewayFile == "":
		return append(errs, fmt.Errorf("--role gateway needs --gateway-secret-file, with the same gateway secret "+
			"as on the members, or --bus-cert"))
	}
	return append(errs, c.readSecrets())
}

// validateShared checks the settings that members and gateways have in common.
func (c *Cluster) validateShared() (errs []error) {
	bad := func(format string, a ...any) { errs = append(errs, fmt.Errorf(format, a...)) }
	if c.Fallback() == policy.OnErrorDefault {
		bad("--on-error must be open, closed, local or error, got %q", c.onError)
	}
	if c.RaftMultiplier < 1 || c.RaftMultiplier > 10 {
		bad("--raft-multiplier must be 1 to 10, got %d", c.RaftMultiplier)
	}
	for _, f := range []struct{ name, list string }{
		{"join", c.join}, {"peers", c.peers}, {"announce-addr", c.AnnounceAddr}, {"announce-bus-addr", c.AnnounceBusAddr}, {"bus-addr", c.busAddr},
	} {
		for _, a := range splitList(f.list) {
			if _, ok := hostOf(a); !ok {
				bad("--%s: %q is not a valid host:port", f.name, a)
			}
		}
	}
	return errs
}
