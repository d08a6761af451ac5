package docs_test

import (
	"os"
	"regexp"
	"testing"
	"time"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

const plansPage = "../../docs/guides/sell-plans.md"

// TestSellPlans runs that guide like TestTutorials. Before the invoice, it restarts the server a month later.
func TestSellPlans(t *testing.T) {
	steps := readPage(t, plansPage)
	if firstWith(steps, "anchor=billing_cycle_anchor") < 0 {
		t.Error("the example must take the anchor from which Stripe bills, and not the start of a trial")
	}
	start, invoice := firstWith(steps, " &"), firstWith(steps, "--previous")
	if start < 0 || invoice < start {
		t.Fatal("the guide must start a server, and later list the previous window")
	}
	r := newRunner(t)
	r.env = midMonth(1)
	for i, s := range steps {
		if i == invoice {
			r.kill(t, false, "1")
			r.env = midMonth(2)
			r.runStep(t, plansPage, steps[start])
		}
		r.runStep(t, plansPage, s)
	}
}

func TestBillingDatesOfTheManual(t *testing.T) {
	page, err := os.ReadFile("../../docs/reference/records.md")
	if err != nil {
		t.Fatal(err)
	}
	lastDay := regexp.MustCompile("the last day of each month[^`]*`([-0-9]+)`").FindSubmatch(page)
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
