package main

import (
	"errors"
	"flag"
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/rlserver/rlserver/cluster/bus"
	"github.com/rlserver/rlserver/internal/input"
)

// clusterConfig is where this node keeps what it must not forget, and which
// nodes it belongs to.
type clusterConfig struct {
	dir             string
	busAddr         string // empty: derived from --addr
	announceAddr    string
	announceBusAddr string
	join            string
	peers           string
	bootstrapExpect int
	voters          int
	secretFile      string
	raftMultiplier  int
	onError         string
	redirect        bool
	role            string
	gatewayFile     string
	busCert         string
	busKey          string
	busCA           string

	secret        string                    // what secretFile holds
	gatewaySecret string                    // what gatewayFile holds; empty: no gateways are let in by it
	certs         *fromPEM[bus.Credentials] // of busCert, busKey and busCA; nil: a secret counts, or the node is alone
	warnings      []string                  // about the secrets
}

func (c *clusterConfig) flags(fs *flag.FlagSet) {
	fs.StringVar(&c.dir, "dir", "rlserver-data", "`directory` in which this node keeps its identity, its policies and its counts")
	fs.StringVar(&c.busAddr, "bus-addr", "", "`address` on which the other nodes of a cluster are served (default: that of --addr with the port + 10000)")
	fs.StringVar(&c.announceAddr, "announce-addr", "", "`address` under which Redis clients reach this node, where that is not --addr: behind NAT, in a container")
	fs.StringVar(&c.announceBusAddr, "announce-bus-addr", "", "`address` under which other nodes reach this node, where that is not --bus-addr")
	fs.StringVar(&c.join, "join", "", "`addresses` of the bus of members of the cluster to join, with commas between; one is enough")
	fs.StringVar(&c.peers, "peers", "", "`addresses` of the bus of all nodes that found a cluster together, this one included, with commas between; the same on all")
	intVar(fs, &c.bootstrapExpect, "bootstrap-expect", 0, "`number` of nodes that found a cluster: 1, or as many as --peers names; a directory that holds a cluster needs it no more")
	intVar(fs, &c.voters, "voters", 3, "`number` of nodes that vote, the first that join; further ones follow")
	fs.StringVar(&c.secretFile, "cluster-secret-file", "", "`file` whose first line is the secret that the nodes of a cluster share, 16 bytes or more; without it the node is alone")
	intVar(fs, &c.raftMultiplier, "raft-multiplier", 1, "`factor` of Raft's time-outs, for slow networks")
	fs.Var((*boolValue)(&c.redirect), "redirect", "answer MOVED to who asks for a key that another node counts, as Redis Cluster does, instead of asking that node: for clients that know clusters")
	fs.StringVar(&c.role, "role", "server", "`what` this process is: server, or gateway: no member of the cluster, but beside applications that ask it as if it were one")
	fs.StringVar(&c.gatewayFile, "gateway-secret-file", "", "`file` whose first line is the secret of gateways, 16 bytes or more: a gateway shows it, and nodes with it let gateways in")
	fs.StringVar(&c.busCert, "bus-cert", "", "`file` with the certificate that this process shows on the bus, in PEM form, instead of a secret; it states the role rlserver:member or rlserver:gateway as OU or as URI")
	fs.StringVar(&c.busKey, "bus-key", "", "`file` with the key of --bus-cert, in PEM form")
	fs.StringVar(&c.busCA, "bus-ca", "", "`file` with the authorities, in PEM form, one of which must have signed the certificate of each node and gateway")
	fs.StringVar(&c.onError, "on-error", "local", "`answer` where the node that counts cannot be asked and the policy does not say: open, closed, local, error")
}

// bus is the address of the bus: that of --addr unless it was given.
func (c *clusterConfig) bus(addr string) (string, error) {
	if c.busAddr != "" {
		return c.busAddr, nil
	}
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return "", errors.New("--bus-addr must be given where --addr is empty")
	}
	n, err := strconv.Atoi(port)
	if err != nil || n+10000 > 65535 {
		return "", fmt.Errorf("--bus-addr must be given: the port of --addr (%s) + 10000 is no port", port)
	}
	if n == 0 {
		return net.JoinHostPort(host, "0"), nil
	}
	return net.JoinHostPort(host, strconv.Itoa(n+10000)), nil
}

// addresses are those of a flag with commas between.
func addresses(list string) (all []string) {
	for a := range strings.SplitSeq(list, ",") {
		if a = strings.TrimSpace(a); a != "" {
			all = append(all, a)
		}
	}
	return all
}

// validate reports everything that is wrong, and reads the secret.
func (c *clusterConfig) validate(addr string) (errs []error) {
	bad := func(format string, a ...any) { errs = append(errs, fmt.Errorf(format, a...)) }
	switch c.role {
	case "server":
	case "gateway":
		return c.validateGateway()
	default:
		bad("--role must be server or gateway, got %q", c.role)
	}
	if c.dir == "" {
		bad("--dir must name a directory")
	} else if _, err := os.Stat(c.dir + "/."); err != nil && !errors.Is(err, os.ErrNotExist) {
		bad("--dir %s must be a directory that this user can open: %w", c.dir, errors.Unwrap(err))
	}
	errs = append(errs, c.validateShared()...)
	errs = append(errs, c.readCertificates()...)
	if c.voters < 1 || c.voters > 7 || c.voters%2 == 0 {
		bad("--voters must be 1, 3, 5 or 7, got %d", c.voters)
	}
	peers := len(addresses(c.peers))
	switch {
	case c.join != "" && c.peers != "":
		bad("--join and --peers exclude each other: the first joins a cluster, the second founds one")
	case c.peers != "" && c.bootstrapExpect != peers:
		bad("--peers names %d nodes, so --bootstrap-expect must be %d, got %d", peers, peers, c.bootstrapExpect)
	case c.peers == "" && c.bootstrapExpect > 1:
		bad("--bootstrap-expect %d needs --peers with as many addresses", c.bootstrapExpect)
	case c.bootstrapExpect < 0:
		bad("--bootstrap-expect must not be negative, got %d", c.bootstrapExpect)
	}
	if c.secretFile == "" && c.busCert == "" {
		if c.gatewayFile != "" {
			bad("--gateway-secret-file needs --cluster-secret-file, or --role gateway: a node that is alone has no gateways")
		}
		if c.redirect {
			bad("--redirect needs --cluster-secret-file or --bus-cert: a node that is alone has nowhere to send clients")
		}
		if c.join != "" || c.peers != "" || c.bootstrapExpect > 0 {
			bad("--join, --peers and --bootstrap-expect need --cluster-secret-file or --bus-cert: the nodes of a cluster know each other by it")
		}
		return errs
	}
	busAddr, err := c.bus(addr)
	if err != nil {
		errs = append(errs, err)
	}
	for _, a := range []struct{ flag, addr, announce string }{
		{"addr", addr, c.announceAddr}, {"bus-addr", busAddr, c.announceBusAddr},
	} {
		if a.announce == "" && anyAddress(a.addr) {
			bad("--%s %s is no address by which others reach this node: --announce-%s must be given", a.flag, a.addr, a.flag)
		}
	}
	if c.busCert != "" {
		return errs
	}
	if c.secret, err = c.busSecret("cluster-secret-file", c.secretFile); err != nil {
		errs = append(errs, err)
	}
	if c.gatewayFile == "" {
		return errs
	}
	c.gatewaySecret, err = c.busSecret("gateway-secret-file", c.gatewayFile)
	switch {
	case err != nil:
		errs = append(errs, err)
	case c.gatewaySecret == c.secret:
		bad("--gateway-secret-file must hold another secret than --cluster-secret-file: who knows that one is a member")
	}
	return errs
}

// validateShared checks what nodes and gateways have in common.
func (c *clusterConfig) validateShared() (errs []error) {
	bad := func(format string, a ...any) { errs = append(errs, fmt.Errorf(format, a...)) }
	switch c.onError {
	case "open", "closed", "local", "error":
	default:
		bad("--on-error must be open, closed, local or error, got %q", c.onError)
	}
	if c.raftMultiplier < 1 || c.raftMultiplier > 10 {
		bad("--raft-multiplier must be 1 to 10, got %d", c.raftMultiplier)
	}
	for _, f := range []struct{ name, list string }{
		{"join", c.join}, {"peers", c.peers}, {"announce-addr", c.announceAddr}, {"announce-bus-addr", c.announceBusAddr}, {"bus-addr", c.busAddr},
	} {
		for _, a := range addresses(f.list) {
			if _, ok := hostOf(a); !ok {
				bad("--%s: %q is no host:port", f.name, a)
			}
		}
	}
	return errs
}

// readCertificates loads those for the bus, if there are any.
func (c *clusterConfig) readCertificates() []error {
	switch given := c.busCert + c.busKey + c.busCA; {
	case given == "":
		return nil
	case c.busCert == "" || c.busKey == "" || c.busCA == "":
		return []error{errors.New("--bus-cert, --bus-key and --bus-ca need each other")}
	case c.secretFile != "" || c.gatewayFile != "":
		return []error{errors.New("--bus-cert excludes --cluster-secret-file and --gateway-secret-file: processes know each other by certificates or by secrets")}
	}
	certs, err := newBusCertificates(c.busCert, c.busKey, c.busCA, time.Now)
	if err != nil {
		return []error{err}
	}
	want := bus.RoleMember
	if c.role == "gateway" {
		want = bus.RoleGateway
	}
	if is := certs.current.Load().Role(); is != want {
		return []error{fmt.Errorf("--bus-cert %s is a %s's, and --role %s needs a %s's", c.busCert, is, c.role, want)}
	}
	c.certs = certs
	return nil
}

// member says whether this node has others, or lets them come.
func (c *clusterConfig) member() bool {
	return c.role == "server" && (c.secret != "" || c.certs != nil)
}

// credentials are what this process shows on the bus, and asks of others, at each
// connection.
func (c *clusterConfig) credentials() (func() *bus.Credentials, error) {
	if c.certs != nil {
		return c.certs.current.Load, nil
	}
	var made *bus.Credentials
	var err error
	if c.role == "gateway" {
		made, err = bus.FromGatewaySecret([]byte(c.gatewaySecret))
	} else {
		made, err = bus.FromSecrets([]byte(c.secret), []byte(c.gatewaySecret))
	}
	return func() *bus.Credentials { return made }, err
}

// busSecret reads a secret for the bus. It keeps the bytes as they are on disk,
// because nodes of every version must derive the same keys from them.
func (c *clusterConfig) busSecret(flag, name string) (string, error) {
	file, err := input.ReadFile(name)
	if file.Raw == nil { // a decoding error does not matter: the secret may be binary
		return "", fmt.Errorf("--%s: %w", flag, err)
	}
	secret, where := firstLine(file.Raw), fmt.Sprintf("--%s: %s: line 1", flag, name)
	if len(secret) < minClusterSecret {
		return "", fmt.Errorf("%s: the secret must have at least %d bytes, got %d; `head -c 32 /dev/urandom | base64` makes one", where, minClusterSecret, len(secret))
	}
	if secret != firstLine(file.Text) {
		c.warnings = append(c.warnings, where+": the file has a byte order mark or is UTF-16; these bytes count as part of the secret, so every process needs an exact copy")
	}
	c.warnings = append(c.warnings, secretWarnings(secret, where)...)
	return secret, checkSecret(secret, where)
}

// anyAddress says whether an address stands for all of the machine's.
func anyAddress(addr string) bool {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return false
	}
	ip := net.ParseIP(host)
	return host == "" || ip != nil && ip.IsUnspecified()
}

// mode is what the start-up line calls it.
func (c *clusterConfig) mode() string {
	switch {
	case c.role == "gateway":
		return "gateway"
	case !c.member():
		return "standalone"
	}
	return "cluster"
}

// minClusterSecret is the least length of a cluster's secret, in bytes: who
// knows it is a member.
const minClusterSecret = 16
