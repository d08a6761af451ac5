package admin

import (
	"os"
	"regexp"
	"testing"
	"time"
)

// PromQL ranges must span at least four minutes: a range needs several samples, and Prometheus
// scrapes once a minute by default.
func TestQueryRangesCoverFourScrapes(t *testing.T) {
	for _, file := range []string{dashboardFile, rulesFile, "../docs/operating/monitoring.md"} {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, match := range regexp.MustCompile(`\[(\d+[sm])\]`).FindAllSubmatch(text, -1) {
			if span, err := time.ParseDuration(string(match[1])); err != nil || span < 4*time.Minute {
				t.Errorf("%s: the range %s is too short; use 5m, or $__rate_interval in Grafana", file, match[0])
			}
		}
	}
}
