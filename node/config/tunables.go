package config

import (
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/pflag"

	"github.com/rlserver/rlserver/commands"
	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/internal/base/system"
	"github.com/rlserver/rlserver/resp/server"
	"github.com/rlserver/rlserver/state"
)

// Tuner has the parts of a running node that take changed settings.
type Tuner struct {
	Buckets   *state.Store
	SetTuning func(server.Tuning) error
}

// tunable is a setting that CONFIG SET can change, under the name of its flag and
// under Redis' name if it has one.
type tunable struct {
	flag string
	// apply passes the new value to the running node. It is nil if the node reads the value from
	// Config each time it needs it.
	apply func(*Config, Tuner) error

	redis     string
	fromRedis func(text string) (string, error) // converts Redis' syntax to the flag's
	toRedis   func(text string) string
}

// tunables lists the settings that can change without a restart.
func tunables() []tunable {
	same := func(text string) string { return text }
	return []tunable{
		{
			flag: "max-memory", apply: (*Config).tuneMemory,
			redis: "maxmemory", fromRedis: func(text string) (string, error) { return text, nil }, toRedis: bytesToRedis,
		},
		{flag: "sweep-idle", apply: (*Config).tuneSweep},
		{flag: "max-clients", apply: (*Config).tuneClients, redis: "maxclients", fromRedis: numberFromRedis(1, math.MaxUint32, ""), toRedis: same},
		{flag: "max-clients-per-addr", apply: (*Config).tuneSockets},
		{flag: "idle-timeout", apply: (*Config).tuneSockets, redis: "timeout", fromRedis: numberFromRedis(0, math.MaxInt32, "s"), toRedis: secondsToRedis},
		{flag: "command-timeout", apply: (*Config).tuneSockets},
		{flag: "write-timeout", apply: (*Config).tuneSockets},
		{flag: "drain-timeout"},
		{flag: "log-level", redis: "loglevel", fromRedis: levelFromRedis, toRedis: levelToRedis},
	}
}

func (c *Config) tuneMemory(to Tuner) error {
	to.Buckets.SetMaxMemory(c.MaxMemory)
	return nil
}

func (c *Config) tuneSweep(to Tuner) error { return to.Buckets.SetSweepIdle(c.SweepIdle) }

func (c *Config) tuneSockets(to Tuner) error { return to.SetTuning(c.Tuning()) }

func (c *Config) tuneClients(to Tuner) error {
	if files := system.FileLimit(); clientLimit(files) < c.maxClients {
		return fmt.Errorf("at most %d clients can be served with an open file limit of %d, got %d",
			clientLimit(files), files, c.maxClients)
	}
	return c.tuneSockets(to)
}

// Tunable reports whether CONFIG SET can change a flag, and returns Redis' name for it, if any.
func Tunable(name string) (redisName string, ok bool) {
	for _, t := range tunables() {
		if t.flag == name {
			return t.redis, true
		}
	}
	return "", false
}

// errImmutable is the error of CONFIG SET for a setting that cannot change while the node runs. Its
// text is the same as in Redis.
var errImmutable = errors.New("can't set immutable config")

// Tune implements CONFIG SET: it changes one setting and applies it to the running node through the
// Tuner. known reports whether the setting exists. A refused value changes nothing. Tune must not
// run concurrently with Settings, Server or Tuning, or with a read of MaxMemory, SweepIdle or
// DrainTimeout.
func (c *Config) Tune(name, value string, to Tuner) (known bool, err error) {
	for _, t := range tunables() {
		switch {
		case name == t.flag:
			return true, c.tune(&t, value, to)
		case name == t.redis && name != "":
			if value, err = t.fromRedis(value); err != nil {
				return true, err
			}
			return true, c.tune(&t, value, to)
		}
	}
	if slices.ContainsFunc(c.Settings(""), func(s commands.Setting) bool { return s.Name == name }) {
		return true, errImmutable
	}
	return false, nil
}

func (c *Config) tune(t *tunable, value string, to Tuner) error {
	setting := c.flagSet.Lookup(t.flag).Value
	before := setting.String()
	err := setting.Set(value)
	if err == nil {
		err = errors.Join(c.checkBounds()...)
	}
	if err == nil && t.apply != nil {
		err = t.apply(c, to)
	}
	if err != nil {
		return errors.Join(err, setting.Set(before))
	}
	return nil
}

// Settings implements CONFIG GET for a node that listens on addr. It returns the Redis
// settings that clients check, followed by all flags.
func (c *Config) Settings(addr string) []commands.Setting {
	host, port, _ := net.SplitHostPort(addr) // both are empty without a listener
	all := []commands.Setting{
		{Name: "save", Value: ""},
		{Name: "appendonly", Value: "yes"},
		{Name: "appendfsync", Value: syncToRedis(c.Sync)},
		{Name: "databases", Value: "1"},
		{Name: "maxmemory-policy", Value: "forgets-least"},
		{Name: "replica-read-only", Value: "yes"},
		{Name: "slave-read-only", Value: "yes"},
		{Name: "cluster-enabled", Value: yesNo(c.Cluster.IsMember())},
		{Name: "proto-max-bulk-len", Value: strconv.FormatInt(int64(c.maxBulk), 10)},
		{Name: "port", Value: port},
		{Name: "bind", Value: host},
	}
	add := func(name, value string) { all = append(all, commands.Setting{Name: name, Value: value}) }
	for _, t := range tunables() {
		if t.redis != "" {
			add(t.redis, t.toRedis(c.flagSet.Lookup(t.flag).Value.String()))
		}
	}
	c.flagSet.VisitAll(func(f *pflag.Flag) {
		if inFile(f) {
			add(f.Name, f.Value.String())
		}
	})
	return all
}

// yesNo formats a boolean as Redis does.
func yesNo(on bool) string {
	if on {
		return "yes"
	}
	return "no"
}

// numberFromRedis returns a function that converts the value of a numeric Redis setting to a flag
// value by appending unit, such as "s". The function accepts only integers from lo to hi, and uses
// Redis' error texts.
func numberFromRedis(lo, hi int64, unit string) func(string) (string, error) {
	return func(text string) (string, error) {
		n, err := strconv.ParseInt(text, 10, 64)
		switch {
		case errors.Is(err, strconv.ErrSyntax):
			return "", errors.New("argument couldn't be parsed into an integer")
		case err != nil || n < lo || n > hi:
			return "", fmt.Errorf("argument must be between %d and %d inclusive", lo, hi)
		}
		return strconv.FormatInt(n, 10) + unit, nil
	}
}

func bytesToRedis(text string) string {
	size, err := input.Bytes(text)
	if err != nil {
		return text
	}
	return strconv.FormatInt(size, 10)
}

// secondsToRedis converts a duration such as "1500ms" to whole seconds, for CONFIG GET timeout. It
// rounds up, because 0 would mean no timeout.
func secondsToRedis(text string) string {
	span, err := input.Duration(text)
	if err != nil {
		return text
	}
	return strconv.FormatInt(int64((span+time.Second-1)/time.Second), 10)
}

// clientLimit returns how many clients may connect if the process can open the given number of
// files. It reserves 256 descriptors (at most half of all) for data files, HTTP and connections to
// other nodes, so that no number of clients can keep the node from writing to disk.
func clientLimit(files int) int {
	const reserved = 256
	return max(1, files-min(reserved, files/2))
}

func (c *Config) warnOfFileLimit(log *slog.Logger) {
	if files := system.FileLimit(); clientLimit(files) < c.maxClients {
		log.Warn("the open file limit allows fewer clients than --max-clients",
			"max-clients", c.maxClients, "let-in", clientLimit(files), "files", files, "remedy", "raise ulimit -n, or LimitNOFILE= in systemd")
	}
}
