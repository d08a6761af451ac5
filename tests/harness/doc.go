// Package harness runs servers for the tests below tests/: single servers, clusters, client load,
// small disks and network namespaces. Every server ends with its test.
//
// Inside servertest.Simulate, servers and subcommands run in the test's process, with the default
// timeouts. Otherwise they are processes of cmd/rlserver.
//
// Helpers that unit tests or other modules need too are in internal/testing/servertest.
//
// A helper belongs here only if more than one folder uses it.
package harness
