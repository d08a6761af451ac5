// Package clients tests rlserver with real Redis clients in several languages. Each client has a
// small program, or snippet, to which docs/guides/other-languages.md links. For clients that cannot be
// installed, the tests replay recorded handshakes.
//
// With -short, only the Go clients and redis-cli run. scripts/install-test-deps
// installs the other clients.
//
// A new client needs a row in table_test.go, and one in ways_table_test.go for its way to fail over.
package clients
