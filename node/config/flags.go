package config

import (
	"time"

	"github.com/spf13/pflag"

	"github.com/rlserver/rlserver/commands"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/resp"
	"github.com/rlserver/rlserver/resp/server"
	"github.com/rlserver/rlserver/snapshot"
)

// flags declares every setting and gives it the default of the rlserver command.
// A new flag also needs an entry in flagTopics, followed by `make docs`.
func (c *Config) flags() *pflag.FlagSet {
	limits, sockets := resp.DefaultLimits(), server.DefaultConfig()
	c.MaxMemory = 1 << 30
	c.DiskReserve = snapshot.DefaultReserve
	c.maxBulk = int64(limits.MaxBulk)
	c.maxQuery = int64(limits.MaxQuery)
	c.maxOutput = int64(limits.MaxOutput)
	c.HandshakeTimeout = sockets.HandshakeTimeout
	c.idleTimeout = sockets.IdleTimeout
	c.commandTimeout = sockets.CommandTimeout
	c.writeTimeout = sockets.WriteTimeout
	c.GRPCMaxAge = 24 * time.Hour
	c.DrainTimeout = 10 * time.Second
	c.loops = autoLoops
	c.SweepIdle = time.Minute
	c.Sync = snapshot.SyncPolicy(time.Second)

	fs := NewFlagSet()
	fs.StringVar(&c.Addr, "addr", "127.0.0.1:7379", "`address` of the Redis port; an empty value closes the port")
	fs.StringVar(&c.TLSAddr, "tls-addr", "", "`address` of a second Redis port, which uses TLS")
	fs.StringVar(&c.AdminAddr, "admin-addr", "127.0.0.1:8379",
		"`address` of the admin port (health, metrics, status page); an empty value closes the port")
	BoolVar(fs, &c.AdminTLS, "admin-tls", "use TLS on the admin port, which then shows the certificate in --tls-cert")
	fs.StringVar(&c.adminHost, "admin-host", "",
		"comma-separated host `names` that the admin port accepts in a request's Host header. It always accepts "+
			"localhost and the host in --admin-addr")
	fs.StringVar(&c.HTTPAddr, "http-addr", "", "`address` of the HTTP port, which serves the JSON API and forward-auth")
	BoolVar(fs, &c.HTTPTLS, "http-tls", "use TLS on the HTTP port, which then shows the certificate in --tls-cert")
	fs.StringVar(&c.GRPCAddr, "grpc-addr", "", "`address` of the gRPC port, to which Envoy sends checks")
	BoolVar(fs, &c.GRPCTLS, "grpc-tls", "use TLS on the gRPC port, which then shows the certificate in --tls-cert")
	fs.StringVar(&c.NodeName, "node-name", "", "`name` of this node in replies and logs (default: the host name)")

	fs.Var(&c.password, "password",
		"`password` of the user named default, who may send checks and read data. Prefer --password-file, because "+
			"local users can see command lines")
	fs.StringVar(&c.passwordFile, "password-file", "", "`file` whose first line is the password of the user "+
		"named default")
	fs.Var(&c.adminPassword, "admin-password", "`password` of the admin user, who may run every command; prefer "+
		"--admin-password-file")
	fs.StringVar(&c.adminPasswordFile, "admin-password-file", "", "`file` whose first line is the admin user's password")
	fs.StringVar(&c.aclFile, "acl-file", "",
		"`file` with users and their rights. Do not list the user default or admin there if a flag sets that "+
			"user's password")
	BoolVar(fs, &c.AnonymousProxies, "anonymous-proxies",
		"let callers without a password send checks to --http-addr and --grpc-addr. Such callers can use up "+
			"anybody's quota, so let only your proxies reach these ports")

	fs.StringVar(&c.Tokens.Keys, "jwks", "", "`URL` or file of the public keys with which your provider signs users' tokens")
	fs.StringVar(&c.Tokens.Issuer, "jwt-issuer", "", "`text` that a token must have in the claim iss")
	fs.StringVar(&c.Tokens.Audience, "jwt-audience", "", "comma-separated `names`, of which a token must have one in the claim aud")

	fs.StringVar(&c.tlsCert, "tls-cert", "", "PEM `file` with the server certificate and its intermediates")
	fs.StringVar(&c.tlsKey, "tls-key", "", "PEM `file` with the private key of --tls-cert")
	fs.StringVar(&c.tlsCA, "tls-ca", "",
		"PEM `file` with certificate authorities. Callers must then show a certificate signed by one of them")
	fs.Var(Duration(&c.HandshakeTimeout), "handshake-timeout", "`time` limit for a caller's TLS handshake")

	c.Cluster.flags(fs)

	fs.Var(value[snapshot.SyncPolicy]{&c.Sync, "when", parseSync, formatSync}, "sync",
		"`when` the node flushes changed buckets to disk. A duration such as 1s sets the longest delay. "+
			"always flushes before each reply. off lets the operating system choose")
	fs.Var(sizeValue(&c.DiskReserve), "disk-reserve",
		"`bytes` of disk space kept for saving policies. With less free space, the node stops saving buckets")

	fs.Var(sizeValue(&c.MaxMemory), "max-memory", "maximum `bytes` of memory for buckets. When this memory is full, the "+
		"node evicts buckets")
	BoolVar(fs, &c.HugePages, "huge-pages",
		"use 2 MB memory pages on Linux. This can save CPU time with many buckets, but some virtual machines "+
			"then delay occasional replies")
	fs.Var(Duration(&c.SweepIdle), "sweep-idle", "`time` after which an unused bucket is deleted, if its "+
		"count is zero")
	IntVar(fs, &c.MaxKey, "max-key", commands.DefaultMaxKey, "maximum key length in `bytes`")
	IntVar(fs, &c.maxLog, "max-log", limit.DefaultBounds().MaxLog,
		"highest limit that you may set with the algorithm sliding-log. This `number` also caps the unsettled "+
			"reservations in each bucket")

	IntVar(fs, &c.maxClients, "max-clients", sockets.MaxClients,
		"maximum `number` of Redis, HTTP and gRPC connections together. rlserver lowers this number if the "+
			"system allows too few open files")
	IntVar(fs, &c.maxClientsPerAddr, "max-clients-per-addr", sockets.MaxClientsPerAddr,
		"maximum `number` of connections that one IP address may have open without logging in; 0 means unlimited")
	fs.Var(Duration(&c.idleTimeout), "idle-timeout", "`time` after which an idle Redis connection without subscriptions is closed; 0 means never")
	fs.Var(Duration(&c.commandTimeout), "command-timeout", "`time` limit for a caller to finish sending a "+
		"command or request")
	fs.Var(Duration(&c.writeTimeout), "write-timeout", "`time` limit for a caller to read its replies")
	fs.Var(Duration(&c.GRPCMaxAge), "grpc-max-connection-age",
		"`time` after which the node asks a gRPC caller to reconnect, so that callers spread to newly added "+
			"nodes; 0 means "+
			"never")
	fs.Var(Duration(&c.DrainTimeout), "drain-timeout",
		"`time` that a node gets after SIGTERM to finish commands and move its slots away")
	fs.Var(Duration(&c.ShutdownDelay), "shutdown-delay", "`time` to keep serving after SIGTERM while /readyz "+
		"returns 503, so that load balancers can react")
	IntVar(fs, &c.maxArgs, "max-args", limits.MaxArgs, "maximum `number` of arguments per command")
	fs.Var(sizeValue(&c.maxBulk), "max-bulk", "maximum argument length in `bytes`")
	fs.Var(sizeValue(&c.maxQuery), "max-query", "maximum `bytes` of one Redis command or transaction")
	fs.Var(sizeValue(&c.maxOutput), "max-output",
		"`bytes` of replies that the node collects for one connection before it must send them")
	IntVar(fs, &c.maxBatch, "max-batch", limits.MaxBatch, "`number` of replies that the node collects for one "+
		"connection before it must send them")

	// Where this flag has no effect, connections are served as with 0.
	fs.Var(value[int]{&c.loops, "number", parseLoops, formatLoops}, "loops",
		"`number` of threads that serve Redis connections. auto starts one for every two usable cores. 0 gives "+
			"each connection its own goroutine. The setting does not apply to TLS connections. It has no effect "+
			"at all outside Linux, or if you set --sync=always")

	fs.StringVar(&c.LogFormat, "log-format", "text", "log `format`: text or json")
	fs.Var((*levelValue)(&c.LogLevel), "log-level", "minimum log `level`: debug, info, warn or error")

	fs.String("config", "", "configuration `file` with one flag name and value per line")
	BoolVar(fs, &c.PrintVersion, "version", "print the version and exit")
	return fs
}

func (c *Cluster) flags(fs *pflag.FlagSet) {
	fs.StringVar(&c.Dir, "dir", "rlserver-data", "data `directory` for the node's identity, policies and buckets")
	fs.StringVar(&c.busAddr, "bus-addr", "", "`address` of the bus port (default: the port of --addr plus 10000)")
	fs.StringVar(&c.AnnounceAddr, "announce-addr", "",
		"`address` at which callers reach this node, if it differs from --addr, as behind NAT")
	fs.StringVar(&c.AnnounceBusAddr, "announce-bus-addr", "",
		"`address` at which other nodes reach this node, if it differs from --bus-addr")
	fs.StringVar(&c.join, "join", "",
		"comma-separated bus `addresses` of nodes in the cluster to join. One address is enough")
	fs.StringVar(&c.peers, "peers", "",
		"comma-separated bus `addresses` of all nodes that create a cluster together, including this node. Give "+
			"all these nodes the same list")
	IntVar(fs, &c.bootstrapExpect, "bootstrap-expect", 0,
		"`number` of nodes to wait for before a new cluster forms. With three addresses in --peers, use 3. "+
			"Without --peers, use 1. Only a node's first start needs this flag")
	IntVar(fs, &c.Voters, "voters", 3,
		"`number` of voters, the nodes that elect the leader")
	fs.StringVar(&c.FailureZone, "failure-zone", "",
		"`name` of this node's zone, a group of nodes that may fail together. The cluster puts a slot's owner "+
			"and replica into different zones")
	BoolVar(fs, &c.TrustClock, "trust-clock",
		"accept this machine's date, even if saved data or other nodes disagree. Use the flag for one start "+
			"only, because a wrong clock can erase counts")
	BoolVar(fs, &c.AutoReplace, "auto-replace",
		// With this flag, a node that --peers omits waits for the cluster, instead of failing.
		"if this node starts without saved data, let it replace the stopped node with the same --node-name")
	fs.Var(Duration(&c.AutoRemove), "auto-remove",
		"`time` for which a node must be down before the leader removes it; 0 means never. The leader removes no "+
			"voter, and no node that owns slots")
	c.AutoDrain = true
	BoolVar(fs, &c.AutoDrain, "auto-drain",
		"let the leader move the slots away from a node that stays slow. Setting false on one node disables "+
			"this for the whole cluster")
	fs.StringVar(&c.secretFile, "cluster-secret-file", "",
		"`file` whose first line is the nodes' shared secret (at least 16 bytes). Without this flag "+
			"or --bus-cert, the node cannot connect to other nodes")
	IntVar(fs, &c.RaftMultiplier, "raft-multiplier", 1,
		"`factor` from 1 to 10 that multiplies the timeouts between nodes. Raise it on slow networks")
	BoolVar(fs, &c.Redirect, "redirect",
		"when another node owns a bucket, reply with that node's address (MOVED) instead of forwarding the "+
			"check. Callers then "+
			"need a library for Redis Cluster")
	fs.StringVar(&c.role, "role", "server", "`role` of this process: server, or gateway (owns no slots and "+
		"forwards requests to a cluster)")
	fs.StringVar(&c.gatewayFile, "gateway-secret-file", "",
		"`file` whose first line is the gateways' secret (at least 16 bytes). Gateways and nodes both need this flag")
	fs.StringVar(&c.busCert, "bus-cert", "",
		"PEM `file` with a certificate that identifies this node or gateway on the bus, instead of a shared secret")
	fs.StringVar(&c.busKey, "bus-key", "", "PEM `file` with the private key of --bus-cert")
	fs.StringVar(&c.busCA, "bus-ca", "", "PEM `file` with the authorities that sign bus certificates")
	fs.StringVar(&c.onError, "on-error", "local",
		"`fallback` for when a bucket's owner does not answer. With open, the node allows the request. With "+
			"closed, it denies the request. With local, it allows a part of the limit. With error, it replies "+
			"with an error. A policy can override this setting")
}
