package node

import (
	"os"
	"runtime"
	"runtime/metrics"
	"strconv"
	"strings"
	"time"

	"github.com/rlserver/rlserver/internal/base/system"
)

// cores is the number of cores that the process may use.
var cores = min(runtime.GOMAXPROCS(0), runtime.NumCPU()) //nolint:gochecknoglobals // main raises GOMAXPROCS for the event loops

func cpuTime() time.Duration {
	user, kernel := system.CPUSeconds()
	return time.Duration((user + kernel) * float64(time.Second))
}

// runtimeBytes returns a metric of the Go runtime.
func runtimeBytes(name string) int64 {
	sample := []metrics.Sample{{Name: name}}
	metrics.Read(sample)
	return int64(sample[0].Value.Uint64())
}

// rssBytes returns the resident memory of the process. Without /proc, it returns the
// memory that the Go runtime has mapped.
func rssBytes() int64 {
	status, err := os.ReadFile("/proc/self/statm")
	if err == nil {
		if fields := strings.Fields(string(status)); len(fields) > 1 {
			if pages, err := strconv.ParseInt(fields[1], 10, 64); err == nil {
				return pages * int64(os.Getpagesize())
			}
		}
	}
	return runtimeBytes("/memory/classes/total:bytes")
}
