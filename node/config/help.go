package config

import (
	"strings"

	"github.com/spf13/pflag"
)

// flagTopic is a heading with the space-separated names of its flags.
type flagTopic struct{ title, names string }

// flagTopics arranges the flags for --help and docs/reference/configuration.md. Every flag must appear
// exactly once.
func flagTopics() []flagTopic {
	return []flagTopic{
		{"General", "config node-name log-level log-format version"},
		{"Listeners", "addr http-addr grpc-addr admin-addr admin-host"},
		{"Authentication", "password-file password admin-password-file admin-password acl-file anonymous-proxies"},
		{"Signed-in users", "jwks jwt-issuer jwt-audience"},
		{"TLS", "tls-addr http-tls grpc-tls admin-tls tls-cert tls-key tls-ca handshake-timeout"},
		{"Memory and disk", "max-memory sweep-idle huge-pages dir sync disk-reserve trust-clock"},
		{"Cluster", "role join peers bootstrap-expect voters failure-zone auto-replace auto-remove auto-drain bus-addr announce-addr announce-bus-addr on-error redirect raft-multiplier"},
		{"Cluster credentials", "cluster-secret-file gateway-secret-file bus-cert bus-key bus-ca"},
		{"Connections", "max-clients max-clients-per-addr idle-timeout command-timeout write-timeout grpc-max-connection-age loops"},
		{"Request limits", "max-key max-log max-args max-bulk max-query max-output max-batch"},
		{"Shutdown", "shutdown-delay drain-timeout"},
	}
}

// FlagGroup holds the flags of one topic.
type FlagGroup struct {
	Title string
	Flags *pflag.FlagSet
}

// FlagGroups returns all flags of the rlserver command, grouped by topic.
func FlagGroups() []FlagGroup {
	fs, topics := New().flagSet, flagTopics()
	groups := make([]FlagGroup, len(topics))
	for i, topic := range topics {
		groups[i] = FlagGroup{Title: topic.title, Flags: NewFlagSet()}
		groups[i].Flags.SortFlags = false
		for name := range strings.FieldsSeq(topic.names) {
			groups[i].Flags.AddFlag(fs.Lookup(name))
		}
	}
	return groups
}

const usageHeader = `Examples:
  # Run a local server. In a second terminal, allow a key 100 requests a minute.
  rlserver
  redis-cli -p 7379 RL.ALLOW user:42 100 1m

  # Also decide for HTTP clients and proxies, and for Envoy.
  rlserver --http-addr 127.0.0.1:9379 --grpc-addr 127.0.0.1:10379

  # Accept clients from the network, with a password.
  rlserver --addr 0.0.0.0:7379 --password-file app.secret

  # Create a cluster, then add a node on another machine.
  rlserver --addr 10.0.0.1:7379 --password-file app.secret \
    --cluster-secret-file cluster.secret --bootstrap-expect 1
  rlserver --addr 10.0.0.2:7379 --password-file app.secret \
    --cluster-secret-file cluster.secret --join 10.0.0.1:17379

  # Validate a configuration file.
  rlserver check --config rlserver.conf

A flag such as --max-memory 64mb can also be set in the environment
(RLSERVER_MAX_MEMORY=64mb) or in the --config file (max-memory 64mb).
Flags override the environment, which overrides the file.
`

// Usage returns the server's part of --help, which follows the list of subcommands.
func Usage() string {
	sections := []string{usageHeader}
	for _, group := range FlagGroups() {
		sections = append(sections, FlagHelp(group.Title, group.Flags))
	}
	return strings.Join(sections, "")
}

// FlagHelp describes flags under a heading, in 80 columns. It returns "" if there are none.
func FlagHelp(title string, flags *pflag.FlagSet) string {
	if !flags.HasFlags() {
		return ""
	}
	const room = "\n    " // pflag leaves it at the start of each line, for a flag's single letter
	return "\n" + title + ":" + strings.ReplaceAll("\n"+flags.FlagUsagesWrapped(80+len(room)-1), room, "\n")
}
