// Package server accepts Redis client connections and moves bytes between their sockets and resp
// sessions. It enforces connection limits and timeouts, and serves each connection on its own
// goroutine or on a shared epoll event loop.
// This package is not part of the API, and may change in any release.
package server

import (
	"errors"
	"fmt"
	"time"

	"github.com/rlserver/rlserver/resp"
)

// Config configures a Server. Start from DefaultConfig.
type Config struct {
	Handler resp.Handler
	Now     func() int64 // monotonic clock in Unix nanoseconds; read once per batch of commands
	// Deadline returns the current system time plus the given duration, for socket deadlines. Each
	// connection calls it at most a few times per second.
	Deadline func(from time.Duration) time.Time
	Limits   resp.Limits
	Events   Events

	Tuning

	// Loops is the number of event loops for plain TCP connections, and requires Linux. With 0,
	// each connection has its own goroutine. TLS connections always do.
	Loops int

	HandshakeTimeout time.Duration // maximum duration of a TLS handshake
	KeepAlive        time.Duration // idle time before TCP keep-alive probes; 0 keeps the listener's setting
}

// Tuning holds the settings that Server.Tune can change at run time.
type Tuning struct {
	MaxClients        int           // maximum open connections
	MaxClientsPerAddr int           // maximum unauthenticated connections per IPv4 address or IPv6 /64; 0 means unlimited
	IdleTimeout       time.Duration // closes a connection that sends nothing for this long; 0 disables it
	CommandTimeout    time.Duration // maximum time from a command's first byte to its last
	WriteTimeout      time.Duration // a blocked write fails after one to two times this duration
}

// DefaultConfig returns the default settings. The caller must add Handler, Now and Deadline. As in
// Redis, there is no idle timeout, because pooled connections are idle most of the time.
func DefaultConfig() Config {
	return Config{
		Limits: resp.DefaultLimits(),
		Tuning: Tuning{
			MaxClients:     10_000,
			CommandTimeout: 10 * time.Second,
			WriteTimeout:   5 * time.Second,
		},
		HandshakeTimeout: 5 * time.Second,
		KeepAlive:        5 * time.Minute, // same as Redis
	}
}

// Validate returns an error that lists every missing or out-of-range setting.
func (c *Config) Validate() error {
	var errs []error
	if c.Handler == nil {
		errs = append(errs, errors.New("no handler"))
	}
	if c.Now == nil {
		errs = append(errs, errors.New("no clock"))
	}
	if c.Deadline == nil {
		errs = append(errs, errors.New("no Deadline function"))
	}
	if err := c.Limits.Validate(); err != nil {
		errs = append(errs, err)
	}
	return errors.Join(append(errs, c.validateTuning(),
		atLeast("handshake timeout", c.HandshakeTimeout, 1),
		atLeast("keep-alive", c.KeepAlive, 0),
		atLeast("loops", c.Loops, 0))...)
}

// validateTuning returns an error that lists every out-of-range setting.
func (t *Tuning) validateTuning() error {
	return errors.Join(
		atLeast("max clients", t.MaxClients, 1),
		atLeast("max clients per address", t.MaxClientsPerAddr, 0),
		atLeast("idle timeout", t.IdleTimeout, 0),
		atLeast("command timeout", t.CommandTimeout, 1),
		atLeast("write timeout", t.WriteTimeout, 1),
	)
}

func atLeast[T int | time.Duration](name string, value, minimum T) error {
	if value >= minimum {
		return nil
	}
	return fmt.Errorf("%s must be at least %v, got %v", name, minimum, value)
}

// Reason says why a connection was refused or closed. The set is fixed, so it
// can label a metric.
type Reason string

// The reasons for closing or refusing a connection.
const (
	ReasonPeer      Reason = "peer"      // the client disconnected
	ReasonQuit      Reason = "quit"      // the client sent QUIT or killed its own connection
	ReasonProtocol  Reason = "protocol"  // the input was malformed or exceeded a limit
	ReasonStranger  Reason = "stranger"  // the input exceeded a limit for unauthenticated clients
	ReasonPanic     Reason = "panic"     // a handler panicked
	ReasonIdle      Reason = "idle"      // the client sent nothing for IdleTimeout
	ReasonCommand   Reason = "command"   // a command took too long to arrive
	ReasonWrite     Reason = "write"     // the client did not read its replies in time
	ReasonHandshake Reason = "handshake" // the TLS handshake failed or timed out
	ReasonKilled    Reason = "killed"    // closed by CLIENT KILL or a shutdown timeout
	ReasonShutdown  Reason = "shutdown"  // closed by Shutdown or Dismiss
	ReasonClients   Reason = "clients"   // refused because MaxClients was reached
	ReasonPerAddr   Reason = "per_addr"  // refused because MaxClientsPerAddr was reached
)

// Events holds optional callbacks for connection events. They must be safe for concurrent use.
type Events struct {
	Closed  func(resp.ClientInfo, Reason)
	Refused func(addr string, why Reason)
	// Began is called with the first input of a connection, after any TLS. input is valid only during the call.
	Began func(addr string, secure bool, input []byte)
	// Handshake is called when a TLS handshake fails or exceeds HandshakeTimeout.
	Handshake func(addr string, err error)
	Accept    func(err error)                                     // called when accept fails, before the retry
	Panic     func(peer resp.ClientInfo, value any, stack []byte) // peer.Failed names the command that panicked
}
