// Package proxies runs nginx, Caddy, Traefik and Envoy with the configurations in
// examples/proxies, between a visitor and an application.
//
// A new check must run with all proxies.
package proxies
