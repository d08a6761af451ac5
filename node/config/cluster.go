package config

import (
	"cmp"
	"errors"
	"fmt"
	"net"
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
