package docs_test

import (
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

func TestBillingDatesOfTheManual(t *testing.T) {
	page, err := os.ReadFile("../../docs/clients.md")
	if err != nil {
		t.Fatal(err)
	}
	if text := string(page); !strings.Contains(text, "anchor=billing_cycle_anchor") || strings.Contains(text, "Start Date") {
		t.Error("the example must take the anchor from which Stripe bills, and not the start of a trial")
	}
	lastDay := regexp.MustCompile("the last day of each month.*`([-0-9]+)`").FindSubmatch(page)
	if lastDay == nil {
		t.Fatal("the page does not say how to write the last day of each month")
	}
	// The anchor also holds before its own date, as that of a trial's end must.
	rule, err := policy.ReadOne([]byte(`{"limit": 1, "window": "1mo", "algo": "fixed-window", "anchor": "`+
		string(lastDay[1])+`"}`), "month", limit.Bounds{})
	if err != nil {
		t.Fatal(err)
	}
	for month := range time.Month(48) {
		_, end := rule.Spec.WindowAt(time.Date(2025, 1+month, 15, 0, 0, 0, 0, time.UTC).UnixNano())
		if want := time.Date(2025, 2+month, 0, 0, 0, 0, 0, time.UTC); end != want.UnixNano() {
			t.Errorf("the window ends at %v, want %v", time.Unix(0, end).UTC(), want)
		}
	}
}
