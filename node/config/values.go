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

// value is a flag that is stored in a variable. A text that parse refuses changes nothing.
type value[T any] struct {
	to     *T
	kind   string
	parse  func(string) (T, error)
	format func(T) string
}

func (v value[T]) String() string { return v.format(*v.to) }

// Type implements pflag.Value.
func (v value[T]) Type() string { return v.kind }

// Set implements pflag.Value.
func (v value[T]) Set(text string) error {
	parsed, err := v.parse(text)
	if err == nil {
		*v.to = parsed
	}
	return err
}

// sizeValue is a flag value for bytes in Redis' syntax: 100, 64kb, 1mb, 2gb. 1k is 1000.
func sizeValue(bytes *int64) pflag.Value {
	return value[int64]{bytes, "bytes", input.Bytes, FormatBytes}
}

// FormatBytes writes a size as a flag takes it.
func FormatBytes(n int64) string {
	for _, u := range []struct {
		name  string
		bytes int64
	}{{"gb", 1 << 30}, {"mb", 1 << 20}, {"kb", 1 << 10}} {
		if n != 0 && n%u.bytes == 0 {
			return strconv.FormatInt(n/u.bytes, 10) + u.name
		}
	}
	return strconv.FormatInt(n, 10)
}

// Duration returns a flag value for a time span such as 1500ms or 5m; see input.Duration.
func Duration(span *time.Duration) pflag.Value {
	return value[time.Duration]{span, "time", input.Duration, formatDuration}
}

func formatDuration(span time.Duration) string {
	text := span.String()
	for _, nothing := range []string{"m0s", "h0m"} {
		if strings.HasSuffix(text, nothing) {
			text = text[:len(text)-len("0s")]
		}
	}
	return text
}

// IntVar declares an integer flag that is stored in *n and defaults to initial. The flag accepts
// forms such as 1000, 1_000 and 1e3; see input.Int.
func IntVar[T int | int64](fs *pflag.FlagSet, n *T, name string, initial T, usage string) {
	*n = initial
	parse := func(text string) (T, error) {
		n, err := input.Int(text)
		if err != nil || int64(T(n)) != n {
			return 0, errors.New("want a whole number")
		}
		return T(n), nil
	}
	fs.Var(value[T]{n, "number", parse, func(n T) string { return strconv.FormatInt(int64(n), 10) }}, name, usage)
}

// BoolVar declares a boolean flag that is stored in *on. Without a value, the flag means true. It also accepts
// words such as yes and off; see input.Bool.
func BoolVar(fs *pflag.FlagSet, on *bool, name, usage string) {
	fs.VarPF(value[bool]{on, "bool", input.Bool, strconv.FormatBool}, name, "", usage).NoOptDefVal = "true"
}

func isBool(f *pflag.Flag) bool { return f.NoOptDefVal != "" }

// autoLoops stands for --loops auto.
const autoLoops = -1

func formatLoops(n int) string {
	if n == autoLoops {
		return "auto"
	}
	return strconv.Itoa(n)
}

func parseLoops(text string) (int, error) {
	n, err := input.Int(text)
	switch {
	case strings.EqualFold(text, "auto"):
		return autoLoops, nil
	case err != nil || n < 0:
		return 0, errors.New("want a whole number or auto")
	}
	return int(n), nil
}

// eventLoops returns how many event loops serve client connections; 0 means one goroutine per
// connection. It returns 0 on systems other than Linux. It also returns 0 for --sync always,
// because many connections must then be able to wait for the disk at the same time.
func (c *Config) eventLoops() int {
	switch {
	case c.Sync == snapshot.SyncAlways || runtime.GOOS != "linux":
		return 0
	case c.loops == autoLoops:
		return max(1, runtime.GOMAXPROCS(0)/2) // unlike NumCPU, GOMAXPROCS follows a container's CPU limit
	}
	return c.loops
}

func formatSync(sync snapshot.SyncPolicy) string {
	switch sync {
	case snapshot.SyncAlways:
		return "always"
	case snapshot.SyncOff:
		return "off"
	}
	return formatDuration(time.Duration(sync))
}

func parseSync(text string) (snapshot.SyncPolicy, error) {
	every, err := input.Duration(text)
	switch {
	case strings.EqualFold(text, "always"):
		return snapshot.SyncAlways, nil
	case strings.EqualFold(text, "off"), strings.EqualFold(text, "no"): // no and everysec are Redis' words
		return snapshot.SyncOff, nil
	case strings.EqualFold(text, "everysec"):
		return snapshot.SyncPolicy(time.Second), nil
	case err != nil || every < 100*time.Millisecond || every > time.Hour:
		return 0, errors.New("want a time from 100ms to 1h, always or off")
	}
	return snapshot.SyncPolicy(every), nil
}

// syncToRedis returns the closest value of Redis' appendfsync.
func syncToRedis(sync snapshot.SyncPolicy) string {
	switch sync {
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
