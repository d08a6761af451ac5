package config

import (
	"errors"
	"log/slog"
	"strings"
)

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
