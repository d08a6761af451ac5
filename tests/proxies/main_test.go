// Package proxies_test runs nginx, Caddy, Traefik and Envoy with the configurations in
// examples/proxies, between a visitor and an application.
package proxies_test

import (
	"testing"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }
