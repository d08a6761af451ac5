package config

import (
	"testing"
	"time"
)

// A duration prints in a short form that can be parsed again.
func TestDurationValue(t *testing.T) {
	for in, want := range map[string]string{
		"1500ms": "1.5s", "60s": "1m", "1h": "1h", "90m": "1h30m", "3605s": "1h0m5s", "10s": "10s", "0": "0s", "100ms": "100ms", "-2m": "-2m",
	} {
		var span, again time.Duration
		d := Duration(&span)
		if err := d.Set(in); err != nil || d.String() != want {
			t.Errorf("%s: %s, %v; want %s", in, d.String(), err, want)
		}
		if Duration(&again).Set(d.String()) != nil || again != span {
			t.Errorf("%s cannot be read again", d.String())
		}
	}
}

func TestSyncValue(t *testing.T) {
	for in, want := range map[string]string{"1s": "1s", "100ms": "100ms", "300s": "5m", "1h": "1h", "Always": "always", "off": "off"} {
		v := New().Flags().Lookup("sync").Value
		if err := v.Set(in); err != nil || v.String() != want {
			t.Errorf("%s: %s, %v; want %s", in, v.String(), err, want)
		}
	}
	for _, in := range []string{"", "never", "0", "-1ns", "99ms", "61m", "1d"} {
		if err := New().Flags().Lookup("sync").Value.Set(in); err == nil || err.Error() != "want a time from 100ms to 1h, always or off" {
			t.Errorf("%q: %v", in, err)
		}
	}
}
