package cluster_test

import (
	"encoding/json"
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/internal/testing/servertest/chromium"
	"github.com/rlserver/rlserver/ops/adminapi"
	"github.com/rlserver/rlserver/tests/harness"
)

func statusOf(t *testing.T, n *harness.Node) (status adminapi.Status) {
	t.Helper()
	_, body := servertest.HTTPGet(t, "http://"+n.AdminAddr+"/v1/status", "", "")
	if err := json.Unmarshal([]byte(body), &status); err != nil {
		t.Fatalf("%s: %v", body, err)
	}
	return status
}

// dashboard is the overview of a node in a window of 1280 x 800.
type dashboard struct{ *chromium.Tab }

func openDashboard(t *testing.T, browser *chromium.Browser, n *harness.Node) dashboard {
	t.Helper()
	p := browser.NewTab(t, 1280, "light")
	size := map[string]any{"width": 1280, "height": 800, "deviceScaleFactor": 1, "mobile": false}
	p.Call("Emulation.setDeviceMetricsOverride", size, nil)
	p.Open("http://" + n.AdminAddr + "/")
	return dashboard{p}
}

// shows waits until an element on the first screen matches selector and has the text.
func (d dashboard) shows(selector, text string) {
	d.Until(fmt.Sprintf(`[...document.querySelectorAll(%q)].some(e =>
		e.textContent.includes(%q) && e.getBoundingClientRect().bottom <= 800)`, selector, text))
}

// TestDashboardInBrowser checks the first screen of a cluster that is healthy, and then loses two of its
// three nodes. The -artifacts flag keeps the screenshots.
func TestDashboardInBrowser(t *testing.T) {
	servertest.Long(t)
	t.Parallel()
	browser := chromium.Start(t)
	all := harness.BalancedNodes(t, withGateways(t)...)
	gateway := startGateway(t, "g1", all[0])
	all[0].Do(t, "RL.POLICY.SET api LIMIT 5 WINDOW 1000h")
	harness.WaitPolicy(t, append(all[:3:3], gateway), "api")
	for _, n := range []*harness.Node{all[0], all[1], gateway} { // most of the requests are forwarded
		c := harness.Dial(t, n.Addr, nil)
		for i := range 10 {
			c.Repeat(t, 20, fmt.Sprintf("RL.CHECK client-%d", i))
		}
	}
	for _, n := range []*harness.Node{all[0], gateway} {
		servertest.Eventually(t, "the history of "+n.Name+" has each decision once", func() bool {
			var allowed, denied float64
			for _, point := range statusOf(t, n).History {
				allowed += 10 * point.Allowed
				denied += 10 * point.Denied
			}
			return math.Round(allowed) == 50 && math.Round(denied) == 550
		})
	}
	d := openDashboard(t, browser, all[0])
	showsTraffic := func(name string) {
		t.Helper()
		d.shows("figure", "15 min")
		d.ExpectLegible(1280)
		d.Screenshot(name+".png", 1280)
	}
	d.shows("#health.good", "Healthy")
	d.shows("#tile-members.good", "3 of 3 up1 gateway")
	d.shows(".denials tr:nth-child(10) a", "client-")
	d.Until(`[...document.querySelectorAll("polyline.denied")].flatMap(line => [...line.points]).some(point => point.y < 100)`)
	d.Until(`[...document.querySelectorAll("polyline")].every(line => [...line.points].every(point => point.x > 0))`)
	d.Until(`(box => box.y > 100 && box.height < 10)(document.querySelector(".mark path").getBBox())`) // below the axis
	showsTraffic("healthy")

	all[1].Kill(t)
	all[2].Kill(t)
	d.shows("#findings .bad", "limits are not exact")
	d.shows("#health.bad", "Needs attention")
	for topic, value := range map[string]string{"leader": "none", "members": "1 of 3 up", "fallbacks": "all"} {
		// Many findings may push the tiles off the first screen.
		d.Until(fmt.Sprintf(`document.querySelector("#tile-%s.bad dd")?.textContent === %q`, topic, value))
	}
	d.shows("#missing", "n2, n3")
	d.shows(".denials tr:nth-child(10) a", "client-")
	showsTraffic("broken")
	servertest.Eventually(t, "the gateway says the same", func() bool {
		status := statusOf(t, gateway)
		return status.NeedsAttention && strings.Contains(status.Findings[0].Problem, "limits are not exact")
	})
	if code, _ := servertest.HTTPGet(t, "http://"+all[0].AdminAddr+"/readyz", "", ""); code != 200 {
		t.Errorf("/readyz answers %d, although the node still decides", code)
	}

	for _, n := range all[1:] {
		n.Start(t, append(withGateways(t), "--join", all[0].BusAddr)...)
	}
	servertest.Eventually(t, "the cluster has recovered", func() bool { return !statusOf(t, all[0]).NeedsAttention })
	d.shows("#health.good", "Healthy")
	d.Click(".mark")
	d.shows("#history", "policy api")
	d.ExpectCleanConsole()
}

// The page of one node shows the full disk of another, even while that node has nothing to write.
func TestFullDiskInBrowser(t *testing.T) {
	servertest.Long(t)
	t.Parallel()
	browser := chromium.Start(t)
	full := harness.NewNode(t, "n2")
	full.Dir, full.Flags = harness.SmallDisk(t, 16<<20), []string{"--disk-reserve", "4mb"}
	all := harness.Bootstrap(t, harness.NewNode(t, "n1"), full, harness.NewNode(t, "n3"))
	harness.WaitBalanced(t, all)
	d := openDashboard(t, browser, all[0])
	d.shows("#tile-disk.good", "ok")

	free := harness.FillDisk(t, full.Dir, 0)
	d.shows("#findings .bad", "n2 cannot save its buckets")
	d.shows("#tile-disk.bad", "on 1 node")
	d.shows("#health.bad", "Needs attention")
	d.Screenshot("full-disk.png", 1280)
	if status := statusOf(t, full); !status.NeedsAttention || status.Nodes[1].Figures.Disk != adminapi.DiskFailing {
		t.Errorf("the node itself reports %+v", status.Findings)
	}

	free()
	servertest.Eventually(t, "the disk has recovered", func() bool { return !statusOf(t, all[0]).NeedsAttention })
	d.shows("#health.good", "Healthy")
}
