// Package proxy has what a node gives to its HTTP and gRPC servers, which are in the packages below. It is not part
// of the API.
// This package is not part of the API, and may change in any release.
package proxy

import (
	"log/slog"
	"time"

	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/policy/envoyconfig"
	"github.com/rlserver/rlserver/proxy/access"
	"github.com/rlserver/rlserver/proxy/token"
)

// Config holds the dependencies of one listener's server. All must be safe for concurrent use.
type Config struct {
	Engine  *decide.Engine
	Tokens  *token.Verifier         // may be nil
	Domains func() *envoyconfig.Set // returns the current domains; only for Envoy's calls
	Access  access.Func
	Ready   func() error // why the node is not ready, as /readyz reports it
	Log     *slog.Logger

	// OnReply counts a reply. Over HTTP, it may be nil, and route is allow, check, refund, usage, forward-auth,
	// envoy-json or other. Over gRPC, route is envoy-grpc or ext-authz, and status is the HTTP status that the same
	// outcome has in JSON or in forward-auth.
	OnReply func(route string, status int)
	// OnRefusal is told of each caller that lacks a password or a right. It may be nil.
	OnRefusal access.Observer
	// OnMistake is told of each proxy's request that is not decided because of the configuration. It may be nil.
	OnMistake access.MistakeObserver

	// CommandTimeout limits the time to receive a request, and WriteTimeout the time to send a reply. A client that
	// exceeds either is disconnected. Both are called for each request, so their results may change. 0 means no limit.
	CommandTimeout, WriteTimeout func() time.Duration
	// MaxConnectionAge is the time after which a gRPC client is asked to connect again, give or take a tenth.
	// 0 means never.
	MaxConnectionAge time.Duration
}
