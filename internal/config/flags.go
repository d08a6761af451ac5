package config

import (
	"flag"
	"time"

	"github.com/rlserver/rlserver/commands"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/resp"
	"github.com/rlserver/rlserver/resp/server"
	"github.com/rlserver/rlserver/snapshot"
)

// flags declares every setting and gives it the default of the rlserver command.
// A new flag also needs an entry in flagTopics, followed by `make docs`.
func (c *Config) flags() *flag.FlagSet {
	limits, sockets := resp.DefaultLimits(), server.DefaultConfig()
	c.MaxMemory = 1 << 30
	c.DiskReserve = snapshot.DefaultReserve
	c.maxBulk = Bytes(limits.MaxBulk)
	c.maxQuery = Bytes(limits.MaxQuery)
	c.maxOutput = Bytes(limits.MaxOutput)
	c.HandshakeTimeout = sockets.HandshakeTimeout
	c.idleTimeout = sockets.IdleTimeout
	c.commandTimeout = sockets.CommandTimeout
	c.writeTimeout = sockets.WriteTimeout
	c.GRPCMaxAge = 24 * time.Hour
	c.DrainTimeout = 10 * time.Second
	c.loops = autoLoops
	c.SweepIdle = time.Minute
	c.Sync = snapshot.SyncPolicy(time.Second)

	fs := flag.NewFlagSet("rlserver", flag.ContinueOnError)
	fs.StringVar(&c.Addr, "addr", "127.0.0.1:7379", "listen `address` for Redis clients; empty disables it")
	fs.StringVar(&c.TLSAddr, "tls-addr", "", "listen `address` for Redis clients that use TLS")
	fs.StringVar(&c.AdminAddr, "admin-addr", "127.0.0.1:8379", "listen `address` of the admin HTTP server "+
		"(health, metrics, status page); empty disables it")
	fs.Var((*Bool)(&c.AdminTLS), "admin-tls", "serve the admin HTTP server over TLS, with the certificates of --tls-addr")
	fs.StringVar(&c.adminHost, "admin-host", "", "additional host `names` that the admin HTTP server accepts, comma-separated")
	fs.StringVar(&c.HTTPAddr, "http-addr", "", "listen `address` for decisions over HTTP: the JSON API, and "+
		"forward-auth for nginx, Caddy and Traefik")
	fs.Var((*Bool)(&c.HTTPTLS), "http-tls", "serve --http-addr over TLS, with the certificates of --tls-addr")
	fs.StringVar(&c.GRPCAddr, "grpc-addr", "", "listen `address` of Envoy's rate limit and ext_authz services (gRPC)")
	fs.Var((*Bool)(&c.GRPCTLS), "grpc-tls", "serve --grpc-addr over TLS, with the certificates of --tls-addr")
	fs.StringVar(&c.NodeName, "node-name", "", "`name` of this node in replies and logs (default: the host name)")

	fs.Var(&c.password, "password", "`password` of the default user, who may request decisions and read; prefer "+
		"--password-file, because local users can see command lines")
	fs.StringVar(&c.passwordFile, "password-file", "", "`file` whose first line is the default user's password")
	fs.Var(&c.adminPassword, "admin-password", "`password` of the admin user, who may run every command; prefer "+
		"--admin-password-file")
	fs.StringVar(&c.adminPasswordFile, "admin-password-file", "", "`file` whose first line is the admin user's password")
	fs.StringVar(&c.aclFile, "acl-file", "",
		"`file` with users and their rights. If a flag sets the password of the user default or admin, the file "+
			"must not have that user")
	fs.Var((*Bool)(&c.AnonymousProxies), "anonymous-proxies",
		"let callers without a password send checks to --http-addr and --grpc-addr. They can use up anybody's "+
			"quota, so let only your proxies reach these ports")

	fs.StringVar(&c.tlsCert, "tls-cert", "", "PEM `file` with the server certificate and its intermediates")
	fs.StringVar(&c.tlsKey, "tls-key", "", "PEM `file` with the private key of --tls-cert")
	fs.StringVar(&c.tlsCA, "tls-ca", "", "PEM `file` with CA certificates; if set, clients need a certificate signed by one of them")
	fs.Var((*Duration)(&c.HandshakeTimeout), "handshake-timeout", "`time` limit for a client's TLS handshake")

	c.Cluster.flags(fs)

	fs.Var((*syncValue)(&c.Sync), "sync", "`when` changed buckets reach the disk: within a time such as 1s, "+
		"always (before the reply), or off (when the operating system chooses)")
	fs.Var(&c.DiskReserve, "disk-reserve",
		"`bytes` of disk space to keep free, so that the Raft log has room. With less free space, the node stops "+
			"saving its buckets")

	fs.Var(&c.MaxMemory, "max-memory",
		"most `bytes` of memory that the buckets may take. Beyond that, the node evicts the buckets that matter "+
			"least")
	fs.Var((*Bool)(&c.HugePages), "huge-pages", "use 2 MB memory pages on Linux; can save CPU time "+
		"with many keys, but raises tail latency on some virtual machines")
	fs.Var((*Duration)(&c.SweepIdle), "sweep-idle", "idle `time` after which a bucket with all units available is deleted")
	IntVar(fs, &c.MaxKey, "max-key", commands.DefaultMaxKey, "maximum key length in `bytes`")
	IntVar(fs, &c.maxLog, "max-log", limit.DefaultBounds().MaxLog,
		"largest `number` of units in a sliding log, and of open reservations in one bucket")

	IntVar(fs, &c.maxClients, "max-clients", sockets.MaxClients, "maximum `number` of Redis, HTTP and gRPC connections "+
		"together; the open file limit may lower it")
	IntVar(fs, &c.maxClientsPerAddr, "max-clients-per-addr", sockets.MaxClientsPerAddr, "maximum `number` of unauthenticated "+
		"connections per address; 0 means unlimited")
	fs.Var((*Duration)(&c.idleTimeout), "idle-timeout", "`time` after which an idle Redis connection without subscriptions is closed; 0 means never")
	fs.Var((*Duration)(&c.commandTimeout), "command-timeout", "`time` limit for receiving the rest of a partial command or request")
	fs.Var((*Duration)(&c.writeTimeout), "write-timeout", "`time` limit for a client to read its replies")
	fs.Var((*Duration)(&c.GRPCMaxAge), "grpc-max-connection-age", "`time` after which a gRPC client is asked to "+
		"connect again, so that it finds new nodes; 0 means never")
	fs.Var((*Duration)(&c.DrainTimeout), "drain-timeout", "`time` limit for finishing commands and handing over slots after SIGTERM")
	fs.Var((*Duration)(&c.ShutdownDelay), "shutdown-delay", "`time` to keep serving after SIGTERM while /readyz "+
		"returns 503, so that load balancers can react")
	IntVar(fs, &c.maxArgs, "max-args", limits.MaxArgs, "maximum `number` of arguments per command")
	fs.Var(&c.maxBulk, "max-bulk", "maximum argument length in `bytes`")
	fs.Var(&c.maxQuery, "max-query", "maximum `bytes` buffered for an incomplete command")
	fs.Var(&c.maxOutput, "max-output",
		"the server sends its waiting replies when they have this many `bytes`, before it reads more commands")
	IntVar(fs, &c.maxBatch, "max-batch", limits.MaxBatch, "maximum `number` of replies per write")

	fs.Var(&c.loops, "loops",
		"`number` of threads that serve Redis connections. auto is one for every two cores that the process may "+
			"use. Each connection gets a goroutine instead with 0, with TLS, with --sync always, and outside Linux")

	fs.StringVar(&c.LogFormat, "log-format", "text", "log `format`: text or json")
	fs.Var((*levelValue)(&c.LogLevel), "log-level", "minimum log `level`: debug, info, warn or error")

	fs.String("config", "", "configuration `file` with one flag name and value per line")
	fs.Var((*Bool)(&c.PrintVersion), "version", "print the version and exit")
	return fs
}

func (c *Cluster) flags(fs *flag.FlagSet) {
	fs.StringVar(&c.Dir, "dir", "rlserver-data", "data `directory` for the node's identity, policies and buckets")
	fs.StringVar(&c.busAddr, "bus-addr", "", "listen `address` for other nodes (default: --addr with 10000 added to the port)")
	fs.StringVar(&c.AnnounceAddr, "announce-addr", "", "`address` at which clients reach this node, if not --addr (NAT, containers)")
	fs.StringVar(&c.AnnounceBusAddr, "announce-bus-addr", "", "`address` at which other nodes reach this node, if not --bus-addr")
	fs.StringVar(&c.join, "join", "",
		"bus `addresses` of nodes that are in the cluster already, with commas between them. One is enough")
	fs.StringVar(&c.peers, "peers", "", "comma-separated bus `addresses` of all nodes that create a cluster "+
		"together, including this one; identical on each")
	IntVar(fs, &c.bootstrapExpect, "bootstrap-expect", 0, "`number` of nodes that create the cluster: 1, or the "+
		"number of --peers; needed only for the first start")
	IntVar(fs, &c.Voters, "voters", 3, "`number` of Raft voters; other nodes take over the votes of those that stop or die")
	fs.StringVar(&c.FailureZone, "failure-zone", "",
		"`name` shared by nodes that may fail together. The cluster puts a slot's two copies into different zones, "+
			"and spreads the voters over the zones")
	fs.Var((*Bool)(&c.TrustClock), "trust-clock", "use the system's date even if the files in --dir or the other nodes contradict it; "+
		"set it for one start only, because a wrong date loses counts")
	fs.Var((*Bool)(&c.AutoReplace), "auto-replace",
		"if --dir is empty, take the place of the stopped node with this name. It also lets a node that is not in "+
			"--peers wait for the cluster")
	fs.Var((*Duration)(&c.AutoRemove), "auto-remove",
		"`time` after which the leader removes a stopped node; 0 means never. A node stays while it has slots, a "+
			"vote, or the only copy of a slot")
	c.AutoDrain = true
	fs.Var((*Bool)(&c.AutoDrain), "auto-drain",
		"let the leader move the slots away from a node that stays slow. false on any one node turns this off for "+
			"the cluster")
	fs.StringVar(&c.secretFile, "cluster-secret-file", "",
		"`file` whose first line is the nodes' secret, of at least 16 bytes. Without this flag or --bus-cert, the "+
			"node runs alone")
	IntVar(fs, &c.RaftMultiplier, "raft-multiplier", 1, "`factor` for Raft and cluster timeouts, for slow networks")
	fs.Var((*Bool)(&c.Redirect), "redirect", "reply MOVED instead of forwarding requests to a key's owner; needs "+
		"Redis Cluster clients")
	fs.StringVar(&c.role, "role", "server", "`role` of this process: server, or gateway (owns no slots and "+
		"forwards requests to a cluster)")
	fs.StringVar(&c.gatewayFile, "gateway-secret-file", "",
		"`file` whose first line is the gateways' secret, of at least 16 bytes. The nodes need it too")
	fs.StringVar(&c.busCert, "bus-cert", "",
		"PEM `file` with a certificate for the bus, in place of the secrets. It must have rlserver:member or "+
			"rlserver:gateway as its organizational unit or URI")
	fs.StringVar(&c.busKey, "bus-key", "", "PEM `file` with the private key of --bus-cert")
	fs.StringVar(&c.busCA, "bus-ca", "", "PEM `file` with the CAs that sign the bus certificates")
	fs.StringVar(&c.onError, "on-error", "local", "`fallback` if a key's owner is unavailable and the policy sets "+
		"none: open, closed, local or error")
}
