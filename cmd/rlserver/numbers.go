package main

import (
	"errors"
	"flag"
	"runtime"
	"strconv"
	"strings"
	"time"

	"github.com/rlserver/rlserver/internal/input"
	"github.com/rlserver/rlserver/snapshot"
)

// durationValue is a flag that input.Duration reads.
type durationValue time.Duration

func (d *durationValue) String() string {
	text := time.Duration(*d).String()
	for _, nothing := range []string{"m0s", "h0m"} {
		if strings.HasSuffix(text, nothing) {
			text = text[:len(text)-len("0s")]
		}
	}
	return text
}

func (d *durationValue) Set(text string) error {
	span, err := input.Duration(text)
	if err != nil {
		return err
	}
	*d = durationValue(span)
	return nil
}

// intValue is a flag that input.Int reads.
type intValue[T int | int64] struct{ n *T }

func intVar[T int | int64](fs *flag.FlagSet, n *T, name string, value T, usage string) {
	*n = value
	fs.Var(intValue[T]{n}, name, usage)
}

func (v intValue[T]) String() string {
	if v.n == nil { // package flag prints the zero value
		return "0"
	}
	return strconv.FormatInt(int64(*v.n), 10)
}

func (v intValue[T]) Set(text string) error {
	n, err := input.Int(text)
	if err != nil || int64(T(n)) != n {
		return errors.New("want a whole number")
	}
	*v.n = T(n)
	return nil
}

// boolValue is a flag that input.Bool reads. Without a value, it is true.
type boolValue bool

func (b *boolValue) IsBoolFlag() bool { return true }
func (b *boolValue) String() string   { return strconv.FormatBool(bool(*b)) }

func (b *boolValue) Set(text string) error {
	value, err := input.Bool(text)
	if err == nil {
		*b = boolValue(value)
	}
	return err
}

func isBool(f *flag.Flag) bool {
	_, ok := f.Value.(*boolValue)
	return ok
}

// loopsValue is the flag of how many event loops there are; auto, below 0, leaves
// that to the server.
type loopsValue int

const autoLoops = -1

func (l *loopsValue) String() string {
	if *l < 0 {
		return "auto"
	}
	return strconv.Itoa(int(*l))
}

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

// count is the number for this machine. Where each batch waits for the disk,
// connections must be able to wait together.
func (l loopsValue) count(sync snapshot.SyncPolicy) int {
	switch {
	case sync == snapshot.SyncAlways || runtime.GOOS != "linux":
		return 0
	case l == autoLoops:
		return max(1, runtime.NumCPU()/2)
	}
	return int(l)
}

// syncValue is the flag of when changes reach the disk: a time, always or off.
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
	return (*durationValue)(s).String()
}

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

// redis is the same in the words of Redis' appendfsync.
func (s syncValue) redis() string {
	switch snapshot.SyncPolicy(s) {
	case snapshot.SyncAlways:
		return "always"
	case snapshot.SyncOff:
		return "no"
	}
	return "everysec"
}
