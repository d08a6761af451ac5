package config

import (
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/internal/base/system"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/resp/server"
	"github.com/rlserver/rlserver/snapshot"
)

// Config holds the validated settings of one node; flags.go describes them. Running nodes must not
// share a Config, because CONFIG SET changes it. See Tune.
type Config struct {
	Addr      string
	TLSAddr   string
	AdminAddr string
	AdminTLS  bool
	adminHost string
	HTTPAddr  string
	HTTPTLS   bool
	GRPCAddr  string
	GRPCTLS   bool
	NodeName  string

	AnonymousProxies bool
	Tokens           Tokens

	password          secretValue
	passwordFile      string
	adminPassword     secretValue
	adminPasswordFile string
	aclFile           string

	tlsCert          string
	tlsKey           string
	tlsCA            string
	HandshakeTimeout time.Duration

	Cluster Cluster

	Sync        snapshot.SyncPolicy
	DiskReserve int64

	MaxMemory int64
	SweepIdle time.Duration
	MaxKey    int
	maxLog    int64

	maxClients        int
	maxClientsPerAddr int
	idleTimeout       time.Duration
	commandTimeout    time.Duration
	writeTimeout      time.Duration
	GRPCMaxAge        time.Duration
	DrainTimeout      time.Duration
	ShutdownDelay     time.Duration
	maxArgs           int
	maxBulk           int64
	maxQuery          int64
	maxOutput         int64
	maxBatch          int
	loops             int
	HugePages         bool

	LogFormat string
	LogLevel  slog.LevelVar

	PrintVersion bool

	flagSet     *pflag.FlagSet              // the flags that write to these fields
	secretFlags []string                    // password flags that appear on the command line
	lines       map[string]configLine       // the settings taken from the --config file or the environment
	userList    userList                    // the users read at startup; reloads do not change it
	certs       *reloadableCert[tls.Config] // nil without TLS
	emptyEnv    []string                    // access-control environment variables that are set to ""
	embedded    bool                        // runs inside another program, so needs no client listener
}

// New returns the defaults of the rlserver command. The caller parses the command line with Flags, and then
// calls Load.
func New() *Config {
	c := new(Config)
	c.flagSet = c.flags()
	return c
}

// Flags returns the flags that write to c.
func (c *Config) Flags() *pflag.FlagSet { return c.flagSet }

// Load adds the settings of the environment and of the --config file, and validates the result. lookupEnv works
// like os.LookupEnv. If PrintVersion is set, nothing was validated.
func (c *Config) Load(lookupEnv func(string) (string, bool)) error {
	if err := c.read(lookupEnv); err != nil {
		return fmt.Errorf("%w\nrlserver --help lists the settings", err)
	}
	return nil
}

// Parse returns the settings that the rlserver command would have with these arguments and variables.
func Parse(args []string, lookupEnv func(string) (string, bool)) (*Config, error) {
	c := New()
	if err := c.parseArgs(args); err != nil {
		return nil, err
	}
	if err := c.Load(lookupEnv); err != nil {
		return nil, err
	}
	return c, nil
}

// ParseEmbedded reads the settings of a node inside another program. It ignores the
// environment and prints nothing. Unless args set --addr, --tls-addr, --admin-addr or
// --loops, the node has no such listener and no event loops.
func ParseEmbedded(args []string) (*Config, error) {
	c := New()
	c.embedded, c.Addr, c.AdminAddr, c.loops = true, "", "", 0
	err := c.parseArgs(args)
	if slices.Contains(args, "--help") || c.PrintVersion {
		return nil, errors.New("--help and --version are not settings of an embedded server")
	}
	if err != nil {
		return nil, err
	}
	if err := c.read(func(string) (string, bool) { return "", false }); err != nil {
		return nil, err
	}
	return c, nil
}

// read is Load without its advice.
func (c *Config) read(lookupEnv func(string) (string, bool)) error {
	lines, err := readSettings(c.flagSet, lookupEnv)
	c.lines, c.emptyEnv = lines, c.findEmptyEnv(lookupEnv)
	if c.PrintVersion {
		return nil
	}
	for _, name := range []string{"password", "admin-password"} {
		if _, elsewhere := lines[name]; c.IsSet(name) && !elsewhere {
			c.secretFlags = append(c.secretFlags, "--"+name)
		}
	}
	for _, word := range []*string{&c.LogFormat, &c.Cluster.role, &c.Cluster.onError} {
		*word = strings.ToLower(strings.TrimSpace(*word))
	}
	c.Cluster.onError = input.UsualFallback(c.Cluster.onError)
	if c.NodeName == "" {
		var unnamed error
		c.NodeName, unnamed = os.Hostname()
		if unnamed != nil {
			err = errors.Join(err, fmt.Errorf("no host name (set --node-name): %w", unnamed))
		}
	}
	return errors.Join(err, c.withSources(c.validate()))
}

// IsSet reports whether the command line, the environment or the --config file has set the named
// flag, even to its default value.
func (c *Config) IsSet(name string) bool { return c.flagSet.Changed(name) }

// Server returns the configuration of the server for Redis clients. It leaves the fields Handler
// and Events for the caller to set.
func (c *Config) Server(now func() int64) server.Config {
	sc := server.DefaultConfig()
	sc.Now = now
	sc.Deadline = func(from time.Duration) time.Time { return time.Now().Add(from) }
	sc.Limits.MaxArgs = c.maxArgs
	sc.Limits.MaxBulk = int(c.maxBulk)
	sc.Limits.MaxQuery = int(c.maxQuery)
	sc.Limits.MaxOutput = int(c.maxOutput)
	sc.Limits.MaxBatch = c.maxBatch
	sc.Loops = c.eventLoops()
	sc.Tuning = c.Tuning()
	sc.HandshakeTimeout = c.HandshakeTimeout
	return sc
}

// Tuning returns the connection limits that can change at run time.
func (c *Config) Tuning() server.Tuning {
	return server.Tuning{
		MaxClients:        min(c.maxClients, clientLimit(system.FileLimit())),
		MaxClientsPerAddr: c.maxClientsPerAddr,
		IdleTimeout:       c.idleTimeout,
		CommandTimeout:    c.commandTimeout,
		WriteTimeout:      c.writeTimeout,
	}
}

// Bounds returns the maximum size of the rate limits that this node accepts, from --max-log.
func (c *Config) Bounds() limit.Bounds { return limit.Bounds{MaxLog: c.maxLog} }

// AdminHosts returns the names in --admin-host.
func (c *Config) AdminHosts() []string { return splitList(c.adminHost) }

// SyncName returns --sync in the syntax of the flag.
func (c *Config) SyncName() string { return formatSync(c.Sync) }

// Shared returns the values of the flags that should agree with those of the other nodes, by name. rlserver status
// compares them. The values go to other nodes, so none may be a secret. They are read without a lock, so none may
// be tunable.
func (c *Config) Shared() map[string]string {
	names := []string{"on-error", "max-key", "max-log", "raft-multiplier", "trust-clock"}
	if !c.Cluster.IsGateway() { // only the members must agree on these
		names = append(names, "voters", "auto-replace", "auto-remove", "auto-drain", "redirect", "sync", "anonymous-proxies")
	}
	values := map[string]string{}
	for _, name := range names {
		values[name] = c.flagSet.Lookup(name).Value.String()
	}
	return values
}
