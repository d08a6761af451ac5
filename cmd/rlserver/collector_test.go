package main

import (
	"runtime"
	"runtime/debug"
	"testing"
)

func TestGCPercent(t *testing.T) {
	const mb = 1 << 20
	for name, tt := range map[string]struct {
		live, rate  float64
		used, limit int64
		want        int
	}{
		"before the first collection": {0, 20 * mb, 0, 1024 * mb, 100},
		"little garbage":              {100 * mb, 0.4 * mb, 80 * mb, 1024 * mb, 5},
		"some garbage":                {100 * mb, 10 * mb, 80 * mb, 1024 * mb, 40},
		"much garbage":                {100 * mb, 80 * mb, 80 * mb, 1024 * mb, 100},
		"much garbage, memory full":   {144 * mb, 80 * mb, 128 * mb, 128 * mb, 10},
		"no room at all":              {164 * mb, 80 * mb, 128 * mb, 128 * mb, 5},
		"a small heap, idle":          {20 * mb, 0.04 * mb, 4 * mb, 1024 * mb, 5},
		"a small heap, some garbage":  {20 * mb, 3 * mb, 4 * mb, 1024 * mb, 150},
		"a small heap, much garbage":  {20 * mb, 80 * mb, 4 * mb, 1024 * mb, 300},
		"a small heap and limit":      {20 * mb, 80 * mb, 4 * mb, 16 * mb, 70},
		"client records":              {400 * mb, 0, 0, 256 * mb, 95},
		"client records, memory full": {330 * mb, 80 * mb, 128 * mb, 128 * mb, 50},
		"a lowered limit":             {1100 * mb, 80 * mb, 1024 * mb, 128 * mb, 5},
		"the largest limit":           {100 * mb, 80 * mb, 80 * mb, 1<<63 - 1, 100},
	} {
		if got := gcPercent(tt.live, tt.rate, tt.used, tt.limit); got != tt.want {
			t.Errorf("%s: %d, want %d", name, got, tt.want)
		}
	}
}

func TestCollectorHookKeepsTheEnvironmentsSettings(t *testing.T) {
	const percent, memory = 77, 1 << 50
	defer debug.SetGCPercent(debug.SetGCPercent(percent))
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(memory))
	runtime.GC()
	for variable, wantMemory := range map[string]int64{"": memory, "GOMEMLIMIT": memory, "GOGC": 1792 << 20} {
		env := map[string]string{variable: "1"}
		if hook := collectorHook(func(name string) string { return env[name] }); hook != nil {
			hook(0, 1<<30)
		}
		gotPercent, gotMemory := debug.SetGCPercent(percent), debug.SetMemoryLimit(memory)
		if (gotPercent != percent) != (variable == "") || gotMemory != wantMemory {
			t.Errorf("with %q: GOGC is %d, and the memory limit %d", variable, gotPercent, gotMemory)
		}
	}
}
