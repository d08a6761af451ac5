package config

import (
	"errors"
	"log/slog"
	"runtime"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/snapshot"
)

// Bytes is a flag value for a size in Redis' syntax: 100, 64kb, 1mb, 2gb. 1k is 1000.
type Bytes int64

func (b *Bytes) String() string {
	for _, u := range []struct {
		name  string
		bytes int64
	}{{"gb", 1 << 30}, {"mb", 1 << 20}, {"kb", 1 << 10}} {
		if n := int64(*b); n != 0 && n%u.bytes == 0 {
			return strconv.FormatInt(n/u.bytes, 10) + u.name
		}
	}
	return strconv.FormatInt(int64(*b), 10)
}

// Type implements pflag.Value.
func (b *Bytes) Type() string { return "bytes" }

// Set implements pflag.Value.
func (b *Bytes) Set(text string) error {
	n, err := input.Bytes(text)
	if err != nil {
		return err
	}
	*b = Bytes(n)
	return nil
}

// Duration is a flag value for a time span such as 1500ms or 5m; see input.Duration.
type Duration time.Duration

func (d *Duration) String() string {
	text := time.Duration(*d).String()
	for _, nothing := range []string{"m0s", "h0m"} {
		if strings.HasSuffix(text, nothing) {
			text = text[:len(text)-len("0s")]
		}
	}
	return text
}

// Type implements pflag.Value.
func (d *Duration) Type() string { return "time" }

// Set implements pflag.Value.
func (d *Duration) Set(text string) error {
	span, err := input.Duration(text)
	if err != nil {
		return err
	}
	*d = Duration(span)
	return nil
}

// intValue is a flag value for a whole number such as 1000, 1_000 or 1e3; see input.Int.
type intValue[T int | int64] struct{ n *T }

// IntVar declares an integer flag that is stored in *n and defaults to value. The flag accepts
// forms such as 1000, 1_000 and 1e3; see input.Int.
func IntVar[T int | int64](fs *pflag.FlagSet, n *T, name string, value T, usage string) {
	*n = value
	fs.Var(intValue[T]{n}, name, usage)
}

func (v intValue[T]) String() string { return strconv.FormatInt(int64(*v.n), 10) }

// Type implements pflag.Value.
func (v intValue[T]) Type() string { return "number" }

// Set implements pflag.Value.
func (v intValue[T]) Set(text string) error {
	n, err := input.Int(text)
	if err != nil || int64(T(n)) != n {
		return errors.New("want a whole number")
	}
	*v.n = T(n)
	return nil
}

// boolValue is a boolean flag value that also accepts words such as yes and off; see input.Bool.
type boolValue bool

// BoolVar declares a boolean flag that is stored in *on. Without a value, the flag means true.
func BoolVar(fs *pflag.FlagSet, on *bool, name, usage string) {
	fs.VarPF((*boolValue)(on), name, "", usage).NoOptDefVal = "true"
}

func (b *boolValue) String() string { return strconv.FormatBool(bool(*b)) }

// Type implements pflag.Value.
func (b *boolValue) Type() string { return "bool" }

// Set implements pflag.Value.
func (b *boolValue) Set(text string) error {
	value, err := input.Bool(text)
	if err == nil {
		*b = boolValue(value)
	}
	return err
}

func isBool(f *pflag.Flag) bool { return f.NoOptDefVal != "" }

// loopsValue is the value of --loops: a number of event loops, or autoLoops.
type loopsValue int

const autoLoops = -1

func (l *loopsValue) String() string {
	if *l < 0 {
		return "auto"
	}
	return strconv.Itoa(int(*l))
}

// Type implements pflag.Value.
func (l *loopsValue) Type() string { return "number" }

// Set implements pflag.Value.
func (l *loopsValue) Set(text string) error {
	n, err := input.Int(text)
	switch {
	case strings.EqualFold(text, "auto"):
		n = autoLoops
	case err != nil || n < 0:
		return errors.New("want a whole number or auto")
	}
	*l = loopsValue(n)
	return nil
}

// count returns how many event loops serve client connections; 0 means one goroutine per
// connection. It returns 0 on systems other than Linux. It also returns 0 for --sync always,
// because many connections must then be able to wait for the disk at the same time.
func (l loopsValue) count(sync snapshot.SyncPolicy) int {
	switch {
	case sync == snapshot.SyncAlways || runtime.GOOS != "linux":
		return 0
	case l == autoLoops:
		return max(1, runtime.GOMAXPROCS(0)/2) // unlike NumCPU, GOMAXPROCS follows a container's CPU limit
	}
	return int(l)
}

// syncValue is the value of --sync: an interval, always or off.
type syncValue snapshot.SyncPolicy

const (
	minSync = 100 * time.Millisecond
	maxSync = time.Hour
)

func (s *syncValue) String() string {
	switch snapshot.SyncPolicy(*s) {
	case snapshot.SyncAlways:
		return "always"
	case snapshot.SyncOff:
		return "off"
	}
	return (*Duration)(s).String()
}

// Type implements pflag.Value.
func (s *syncValue) Type() string { return "when" }

// Set implements pflag.Value.
func (s *syncValue) Set(text string) error {
	every, err := input.Duration(text)
	switch {
	case strings.EqualFold(text, "always"):
		*s = syncValue(snapshot.SyncAlways)
	case strings.EqualFold(text, "off"), strings.EqualFold(text, "no"): // no and everysec are Redis' words
		*s = syncValue(snapshot.SyncOff)
	case strings.EqualFold(text, "everysec"):
		*s = syncValue(time.Second)
	case err != nil || every < minSync || every > maxSync:
		return errors.New("want a time from 100ms to 1h, always or off")
	default:
		*s = syncValue(every)
	}
	return nil
}

// redis returns the closest value of Redis' appendfsync.
func (s syncValue) redis() string {
	switch snapshot.SyncPolicy(s) {
	case snapshot.SyncAlways:
		return "always"
	case snapshot.SyncOff:
		return "no"
	}
	return "everysec"
}

// levelValue is the value of --log-level. It may change while the logger reads it.
type levelValue slog.LevelVar

func (l *levelValue) String() string { return (*slog.LevelVar)(l).Level().String() }

// Type implements pflag.Value.
func (l *levelValue) Type() string { return "level" }

// Set implements pflag.Value.
func (l *levelValue) Set(text string) error {
	text = strings.TrimSpace(text)
	if ours, err := levelFromRedis(text); err == nil {
		text = ours
	}
	if err := (*slog.LevelVar)(l).UnmarshalText([]byte(text)); err != nil {
		return errors.New("want debug, info, warn or error")
	}
	return nil
}

// redisLevel maps a Redis log level to a slog level.
type redisLevel struct{ redis, ours string }

func redisLevels() []redisLevel {
	return []redisLevel{{"debug", "DEBUG"}, {"verbose", "DEBUG"}, {"notice", "INFO"}, {"warning", "WARN"}, {"nothing", "ERROR"}}
}

// levelFromRedis converts a value of Redis' loglevel to a value of --log-level.
func levelFromRedis(text string) (string, error) {
	for _, l := range redisLevels() {
		if strings.EqualFold(text, l.redis) {
			return l.ours, nil
		}
	}
	return "", errors.New("argument(s) must be one of the following: debug, verbose, notice, warning, nothing")
}

// levelToRedis returns the first Redis level that matches a value of --log-level.
func levelToRedis(text string) string {
	for _, l := range redisLevels() {
		if text == l.ours {
			return l.redis
		}
	}
	return text // a level such as INFO+2 has no name in Redis
}
