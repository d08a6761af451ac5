// Package accesslog reads the access logs of proxies, and yields their requests in the order of time.
//
// A change needs a row in TestLines. A new format needs a description in formats.go, and a row in
// TestReplayFormats of cmd/rlserver/cli.
// This package is not part of the API, and may change in any release.
package accesslog
