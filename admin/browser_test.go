package admin

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest/chromium"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/ops"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/report/activity"
)

// busyNode returns a fake node with data for every section of the status page.
func busyNode() *fakeNode {
	node := newFakeNode()
	node.set(func(n *fakeNode) {
		n.denied, n.asked = strangeKeys(), strangeKeys()
		n.snapshot.EvictedNotFull = 17
		n.snapshot.Cluster = threeNodes()
		n.policies = strangeCounts()
		n.snapshot.Decisions[limit.SlidingWindow] = Outcomes{Allowed: 123_456_789, Denied: 1_234}
	})
	return node
}

// busyConfig returns a configuration that serves node with a large set of unusual policies.
func busyConfig(t *testing.T, node *fakeNode) Config {
	t.Helper()
	cfg := config(node)
	cfg.Ops.Policies = strangePolicies(t)
	return cfg
}

// TestPageInBrowser checks the status page's text, width and contrast at desktop and phone size, in
// light and dark mode. The -artifacts flag keeps the screenshots.
func TestPageInBrowser(t *testing.T) {
	b := chromium.Start(t)
	node := busyNode()
	cfg := busyConfig(t, node)
	url := serve(t, cfg)
	for _, width := range []int{1280, 390} {
		for _, scheme := range []string{"light", "dark"} {
			t.Run(fmt.Sprintf("%s %d", scheme, width), func(t *testing.T) {
				p := b.NewTab(t, width, scheme)
				for _, view := range []struct {
					name, selector string
					want           []string
				}{
					{"", ".keys .name", strangeNames()},
					{"policies", "[aria-labelledby=h-policies] .name", strangeOrder()},
					{"clients", ".keys .name", strangeNames()},
					{"nodes", ".members .node", []string{"node-1", "node-2", "<script>node</script>"}},
				} {
					p.Open(url + "/" + view.name)
					var got []string
					p.Eval(&got, `[...document.querySelectorAll("`+view.selector+`")].map(e => e.textContent)`)
					if !slices.Equal(got, view.want) {
						t.Errorf("/%s shows\n%q, want\n%q", view.name, got, view.want)
					}
					p.Until(`document.title === "node-1 – rlserver"`)
					p.ExpectLegible(width)
					p.Screenshot(fmt.Sprintf("page-%s-%s-%d.png", view.name, scheme, width), width)
				}
				p.ExpectCleanConsole()
			})
		}
	}
}

// The status page updates without a reload. It is not green after a failure or without its server, even
// while the user has selected text.
func TestPageStaysLive(t *testing.T) {
	b := chromium.Start(t) // it may skip the test, so it precedes the server
	node := healthyNode()
	ln := listen(t)
	s := New(config(node))
	served := make(chan error, 1)
	go func() { served <- s.Serve(ln) }()
	p := b.NewTab(t, 1280, "light")
	p.Open("http://" + ln.Addr().String() + "/")
	var ok bool
	p.Eval(&ok, `window.mark = true`)
	node.set(func(n *fakeNode) { n.denied = []activity.Top{{Bucket: "<i>new</i>", Count: 5}} })
	p.Until(`document.querySelector(".name")?.textContent === "<i>new</i>"`)
	p.Eval(&ok, `getSelection().selectAllChildren(document.querySelector(".name")), true`)
	for _, stopped := range []bool{true, false} {
		node.set(func(n *fakeNode) { n.snapshot.Disk.Stopped = stopped })
		p.Eval(&ok, `refresh().then(() => true)`)
		p.Until(fmt.Sprintf(`["#health.bad", "#findings", "#tile-disk.bad"].every(s => !!document.querySelector(s) === %t)`, stopped))
	}
	if p.Eval(&ok, `window.mark && document.getElementById("stale").hidden && !getSelection().isCollapsed`); !ok {
		t.Error("the page reloaded, shows the stale warning, or lost the selection")
	}
	// A selection in the tile that changes, and the focus on a link, hold only the list with that link.
	p.Eval(&ok, `getSelection().selectAllChildren(document.querySelector("#tile-disk dd")),
		document.querySelector(".keys a").focus({focusVisible: true}), true`)
	node.set(func(n *fakeNode) { n.snapshot.Disk.Stopped, n.denied = true, nil })
	p.Eval(&ok, `refresh().then(() => true)`)
	p.Until(`document.querySelector("#tile-disk.bad") && document.activeElement.matches(".paused a")`)
	p.Screenshot("paused.png", 1280)
	p.ExpectCleanConsole()
	if err := s.Shutdown(t.Context()); err != nil {
		t.Error(err)
	}
	expectStopped(t, served)
	p.Until(`document.getElementById("stale").innerText.startsWith("Not up to date since")`)
	p.Until(`document.querySelector("#health.bad") && getComputedStyle(document.querySelector("main")).filter !== "none"`)
}

// With JavaScript disabled, the status page reloads itself.
func TestPageWithoutScripts(t *testing.T) {
	b := chromium.Start(t)
	url := serve(t, busyConfig(t, busyNode()))
	p := b.NewTab(t, 1280, "light")
	p.Call("Emulation.setScriptExecutionDisabled", map[string]any{"value": true}, nil)
	p.Open(url + "/")
	p.Wait("Page.loadEventFired", nil)
}

// The server refuses requests that reach it under an unknown host name, as in DNS rebinding.
func TestUnknownHostInBrowser(t *testing.T) {
	b := chromium.Start(t)
	url := serve(t, busyConfig(t, busyNode()))
	_, port, _ := strings.Cut(strings.TrimPrefix(url, "http://"), ":")
	p := b.NewTab(t, 1280, "light")
	for _, path := range []string{"/", "/metrics", "/live"} {
		p.Open("http://rebound.test:" + port + path)
		var text string
		if p.Eval(&text, `document.body.innerText`); !strings.HasPrefix(text, `host "rebound.test:`+port+`" is not one of`) {
			t.Errorf("%s shows %.100q", path, text)
		}
	}
}

// A refresh keeps what the user has typed, and does not remove a link during a click. Long names
// fit a phone.
func TestRefreshDisturbsNoInput(t *testing.T) {
	node := newFakeNode()
	c, cfg := newFakeCluster(node)
	c.report.MostDenied = []activity.Top{{Policy: "api", Bucket: "<b>", Client: "<b>", Count: 1}}
	for _, k := range strangeKeys() {
		c.report.MostDenied = append(c.report.MostDenied, activity.Top{Policy: strings.Repeat("p", 128), Bucket: k.Bucket, Client: k.Bucket, Count: 1})
	}
	long := strings.Repeat("w", 500)
	c.addPolicy(t, policy.Policy{Name: long[:128], Block: true, Client: long, Expires: start + 1e12})
	c.explained = []ops.Explained{{Rule: c.View().Get(long[:128])}}
	const phone = 390
	p := chromium.Start(t).NewTab(t, phone, "light")
	url := serve(t, cfg)
	for _, path := range []string{"/?client=" + long, "/"} {
		p.Open(url + path)
		p.ExpectLegible(phone)
	}
	p.Type("[name=client]", "mal")
	node.set(func(n *fakeNode) { n.snapshot.Cluster.Leader = "987,654" })
	var ok bool
	p.Eval(&ok, `refresh().then(() => document.body.textContent.includes("987,654") && document.activeElement.value === "mal")`)
	if !ok {
		t.Error("the page did not refresh, or the search box lost its text or focus")
	}
	p.Mouse(".keys a", "mousePressed")
	p.Eval(&ok, `(link => refresh().then(() => link.isConnected))(document.querySelector(".keys a"))`)
	if !ok {
		t.Fatal("a refresh removed the link under the pressed mouse button")
	}
	p.Mouse(".keys a", "mouseReleased")
	p.Wait("Page.loadEventFired", nil)
	p.Until(`document.querySelector("#h-client .name").textContent === "<b>"`)
	p.ExpectCleanConsole()
}

// Visitors choose their names. Long ones push no row off the first screen, and squeeze no other column.
func TestLongNamesFitTheFirstScreen(t *testing.T) {
	b := chromium.Start(t)
	c, cfg := newFakeCluster(healthyNode())
	for i := range topShown {
		name := fmt.Sprint(i, strings.Repeat("w", 500))
		top := activity.Top{Policy: "monthly" + strings.Repeat("p", 10*i), Bucket: name, Client: name, Count: 1}
		c.report.MostDenied = append(c.report.MostDenied, top)
	}
	p := b.NewTab(t, 1280, "light")
	p.Open(serve(t, cfg) + "/")
	var visible int
	p.Eval(&visible, `[...document.querySelectorAll(".denials a")].filter(a =>
		a.getBoundingClientRect().bottom <= 800 && a.offsetWidth > 150 && a.title === a.text).length`)
	if visible != topShown {
		t.Errorf("the first screen has %d readable rows, want %d", visible, topShown)
	}
	p.Until(`(limit => limit.scrollWidth === limit.clientWidth)(document.querySelector(".denials .addr"))`)
}

// A double click sends a form once, whether the answer comes before its second half or after it.
func TestFormsAreSentOnce(t *testing.T) {
	c, cfg := newFakeCluster(newFakeNode())
	p := chromium.Start(t).NewTab(t, 1280, "light")
	p.Open(serve(t, cfg) + "/?client=a")
	p.Click("#block")
	p.Until(`document.querySelector("#result")`)
	p.Screenshot("blocked.png", 1280)

	var sent []bool
	p.Eval(&sent, `{
		const sent = [];
		addEventListener("submit", event => { sent.push(!event.defaultPrevented); event.preventDefault(); });
		const click = (id, detail) => document.getElementById(id).dispatchEvent(new MouseEvent("click", {detail, bubbles: true, cancelable: true}));
		click("block", 2); // it began on the page before
		click("unblock", 1);
		click("unblock", 1);
		click("block", 1);
		sent;
	}`)
	if want := []bool{true, false, false}; !slices.Equal(sent, want) {
		t.Errorf("the forms that were sent: %v, want %v", sent, want)
	}

	// The result ends with the block, without a reload.
	c.Delete("block:a", nil, func(bool, error) {})
	p.Until(`!document.querySelector("#result, #unblock")`)
	p.ExpectCleanConsole()
}

// A reader can become an admin and send a form. The host is not loopback, so the browser sends no
// Sec-Fetch-Site header.
func TestReaderLogsInAsAdmin(t *testing.T) {
	c, cfg := newFakeCluster(newFakeNode())
	access := cfg.Access
	cfg.Hosts = []string{"rebound.test"}
	cfg.Access = func(user, password string) Visitor { return access(cmp.Or(user, "anonymous"), password) }
	host := strings.Replace(serve(t, cfg), "http://127.0.0.1", "rebound.test", 1)
	p := chromium.Start(t).NewTab(t, 1280, "light")
	p.Open("http://reader:x@" + host + "/?client=team:a")
	p.Until(`document.querySelector(".client a[href^='/login']") && !document.querySelector("#block")`)
	p.Open("http://team:x@" + host + "/login") // the URL answers the browser's password prompt
	p.Open("http://" + host + "/?client=team:a")
	p.Click("#block")
	p.Until(`document.querySelector("#result")`)
	if log := c.log.String(); !strings.Contains(log, "action=block user=team") {
		t.Errorf("the log lacks the admin's block:\n%s", log)
	}
}
