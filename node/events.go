package node

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"os"
	"strconv"

	"github.com/rlserver/rlserver/cluster/bus"
	"github.com/rlserver/rlserver/commands"
	"github.com/rlserver/rlserver/node/config"
	"github.com/rlserver/rlserver/ops"
	"github.com/rlserver/rlserver/ops/acl"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/proxy/access"
	"github.com/rlserver/rlserver/report/activity"
	"github.com/rlserver/rlserver/resp"
	"github.com/rlserver/rlserver/resp/server"
)

// commandEvents returns the callbacks that report failed logins and refused commands.
func (n *Node) commandEvents() commands.Events {
	return commands.Events{
		SpareLogin: n.spareLoginsAt(overRESP),
		AuthFailed: func(user, addr string) {
			n.stats.authFailures.Add(1)
			n.log.Warn("authentication failed", "user", oneLine(user), "addr", addr)
			n.noteRefusal(overRESP, addr, failedLogin(n.users.Current(), user))
		},
		Refused: func(user, command, addr string) {
			if user == "" && command == "hello" {
				n.door(overRESP).refuse(addr, misfit{why: access.NoPassword})
				return
			}
			reason := access.Reason{User: user, Why: access.MayNotRun(command)}
			if user == "" {
				reason.Why = access.NoPassword
			} else if command == "" {
				reason.Why = access.NoPattern
			}
			n.noteRefusal(overRESP, addr, reason)
		},
		Unsupported: func(command, addr string) {
			n.log.Warn("a caller sends a command that rlserver lacks, so it may limit nothing", "command", command, "addr", addr)
			n.door(overRESP).refuse(addr, misfit{
				"it sends " + command + ", as limiters for Redis do, but rlserver lacks that command",
				"Make it send RL.ALLOW or RL.CHECK, as in docs/guides/recipes/lua.md, or point it at Redis.",
			})
		},
	}
}

func (n *Node) warnOfFallback(mode policy.OnError, cause error) {
	n.log.Warn("the owner is unavailable; a request got the fallback decision",
		"answer", config.FallbackName(mode), "err", cause)
}

// httpHandshakeFailed counts and logs a failed TLS handshake of the admin server.
func (n *Node) httpHandshakeFailed(addr string, err error) {
	n.stats.httpHandshakes.Add(1)
	n.log.Warn("TLS handshake for HTTP failed", "addr", addr, "err", handshakeError(err))
}

// socketEvents counts the events of connections for the metrics, and logs them; ordinary ones only at debug level.
// It also notes the connections that fail before their first command.
func (n *Node) socketEvents() server.Events {
	plain := tlsWatch{door: n.door("on --addr"), protocol: "resp", tlsFlag: "--tls-addr"}
	secure := tlsWatch{door: n.door("on --tls-addr"), protocol: "resp", secure: true, tlsFlag: "--tls-addr"}
	return server.Events{
		Began: func(addr string, overTLS bool, input []byte) {
			if overTLS {
				secure.trusted(addr)
			} else {
				plain.began(addr, input)
			}
		},
		Closed: func(peer resp.ClientInfo, why server.Reason) {
			n.stats.closed.add(why)
			n.log.Debug("connection closed", "addr", peer.RemoteAddr, "id", peer.ID, "why", string(why))
		},
		Refused: func(addr string, why server.Reason) {
			n.stats.refused.add(why)
			n.log.Warn("connection refused", "addr", addr, "why", string(why))
			if why == server.ReasonPerAddr {
				n.door("at --max-clients-per-addr").refuse(addr, misfit{
					"it has too many connections that have not logged in", "If the caller is yours, raise --max-clients-per-addr.",
				})
			}
		},
		Handshake: func(addr string, err error) {
			n.stats.redisHandshakes.Add(1)
			n.log.Warn("TLS handshake failed", "addr", addr, "err", handshakeError(err))
			if noTLS, ok := errors.AsType[tls.RecordHeaderError](err); ok {
				secure.began(addr, noTLS.RecordHeader[:])
			}
			secure.failed(addr, err)
		},
		Accept: func(err error) {
			n.stats.acceptErrors.Add(1)
			n.log.Error("cannot accept connections", "err", err)
		},
		Panic: func(peer resp.ClientInfo, value any, stack []byte) {
			n.stats.panics.Add(1)
			n.log.Error("a command failed; its connection is closed",
				"command", peer.Failed, "addr", peer.RemoteAddr, "id", peer.ID, "panic", value, "stack", string(stack))
		},
	}
}

func busEvents(log *slog.Logger) bus.Events {
	return bus.Events{
		Opened: func(peer bus.Hello, addr string) {
			log.Debug("bus connection", "node", peer.Name, "lane", peer.Lane.String(), "addr", addr)
		},
		Closed: func(peer bus.Hello, addr string) {
			log.Debug("bus connection ended", "node", peer.Name, "lane", peer.Lane.String(), "addr", addr)
		},
		Refused: func(addr string, why bus.Reason, err error) {
			log.Warn("bus connection refused", "addr", addr, "why", why.String(), "err", err)
		},
		Accept: func(err error) { log.Error("the bus cannot accept a connection", "err", err) },
	}
}

// warnOfPolicies logs the warnings about stored policies.
func warnOfPolicies(view *policy.View, log *slog.Logger) {
	for rule := range view.From("") {
		for _, warning := range rule.Warnings() {
			ops.WarnOfPolicy(log, rule.Name, warning.Text)
		}
	}
}

// handshakeError formats err for the server log. The text is untrusted, because it
// may quote the peer's certificate.
func handshakeError(err error) string {
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, os.ErrDeadlineExceeded) {
		return "timed out"
	}
	return oneLine(err.Error())
}

// oneLine shortens untrusted text and escapes it for the server log.
func oneLine(text string) string {
	const maxBytes = 256
	quoted := strconv.QuoteToASCII(text[:min(len(text), maxBytes)])
	return quoted[1 : len(quoted)-1]
}

// overRESP is the entrance of Redis clients in a finding. The others are named by their flags.
const overRESP = "over RESP"

// noteRefusal remembers a refused caller for the node's health. Such callers may let their visitors
// pass, so nobody else may notice.
func (n *Node) noteRefusal(entrance, addr string, reason access.Reason) {
	n.refusals.Add(activity.Caller{User: reason.User, Host: hostOf(addr), Entrance: entrance, Why: reason.Why}, n.now())
}

func hostOf(addr string) string {
	if host, _, err := net.SplitHostPort(addr); err == nil {
		return host
	}
	return addr
}

// misfit says why the configuration of a caller does not fit the node's, and what the operator should do.
type misfit struct{ why, cure string }

// door notes those refusals of one entrance that count only if they last.
type door struct {
	node     *Node
	entrance string
}

func (n *Node) door(entrance string) door { return door{n, entrance} }

func (d door) caller(addr string, m misfit) activity.Caller {
	return activity.Caller{Host: hostOf(addr), Entrance: d.entrance, Why: m.why, Cure: m.cure}
}

func (d door) refuse(addr string, m misfit) {
	d.node.refusals.AddDoubtful(d.caller(addr, m), d.node.now())
}

func (d door) probed(addr string) { d.node.refusals.AddProbe(hostOf(addr), d.entrance) }

// untrustedPeer is the bus's error for a failed TLS handshake with another rlserver.
type untrustedPeer interface {
	error
	HasGatewaySecret() bool
}

// watchBus makes events note the members and gateways that cannot connect, and so are in no report.
func (n *Node) watchBus(events bus.Events) bus.Events {
	d, refused := n.door("on --bus-addr"), events.Refused
	events.Refused = func(addr string, why bus.Reason, err error) {
		refused(addr, why, err)
		peer, known := errors.AsType[untrustedPeer](err)
		switch {
		case errors.Is(err, bus.ErrNoGateways):
			d.refuse(addr, misfit{
				"it is a gateway with a secret, but this node has none for gateways",
				"Restart the node with --gateway-secret-file, or the gateway with --bus-cert if the nodes have one.",
			})
		case !known || why != bus.ReasonTLS:
		case peer.HasGatewaySecret():
			d.refuse(addr, misfit{"it is a gateway with another secret", "Restart the gateway with this node's --gateway-secret-file."})
		default:
			d.refuse(addr, misfit{
				"it is a member with another secret, or a member or gateway whose certificates do not fit this node's",
				"Give both the same --cluster-secret-file, or a valid --bus-cert from the same --bus-ca.",
			})
		}
	}
	return events
}

// noteMistake implements access.MistakeObserver. It remembers the mistake for the node's health.
func (n *Node) noteMistake(route string, cause error) { n.mistakes.Add(route, cause.Error(), n.now()) }

func (n *Node) refusalsOf(port *proxyPort) access.Observer {
	entrance := "on --" + port.flag()
	return func(addr string, reason access.Reason) { n.noteRefusal(entrance, addr, reason) }
}

// failedLogin returns why users has refused a login with that name.
func failedLogin(users *acl.Users, name string) access.Reason {
	if users.Named(name) == nil {
		return access.Reason{Why: access.UnknownUser}
	}
	return access.Reason{User: name, Why: access.WrongPassword}
}
