// Package admin implements a node's admin HTTP server: health checks, Prometheus metrics, profiles,
// a status page and the policy API. Only the policy API changes anything.
//
// The server is meant for loopback or a private network. Health checks are public, and
// Config.Access controls access to the rest. The Host and Origin headers are checked even on
// loopback. Otherwise a web site could point its DNS name at 127.0.0.1 and read keys through an
// operator's browser (DNS rebinding).
// This package is not part of the API, and may change in any release.
package admin
