package node

import (
	"context"
	"net/http"
	"time"

	"github.com/rlserver/rlserver/internal/base/background"
	"github.com/rlserver/rlserver/proxy/token"
)

// newVerifier returns nil without --jwks.
func (n *Node) newVerifier() *token.Verifier {
	settings := n.cfg.Tokens
	if settings.Keys == "" {
		return nil
	}
	return token.New(token.Config{
		Keys: settings.Keys, Issuer: settings.Issuer, Audiences: settings.Audiences(),
		Transport: &http.Transport{Proxy: http.ProxyFromEnvironment, DialContext: n.opts.Platform.Dial, DisableKeepAlives: true},
		Now:       func() time.Time { return time.Unix(0, n.now()) },
	})
}

// followKeys fetches the provider's keys until ctx ends. It waits for the first attempt, but at most for
// startGrace, so that a restart does not count signed-in users by their addresses.
func (n *Node) followKeys(ctx context.Context) {
	if n.tokens == nil {
		return
	}
	first, tried := context.WithCancel(ctx)
	defer tried()
	n.tasks.Go(func() {
		n.tokens.Follow(ctx, func(err error) {
			if err != nil {
				n.log.Warn("cannot fetch the keys of --jwks", "err", err)
			}
			tried()
		})
	})
	background.Sleep(first, startGrace)
}
