package admin

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"image/png"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/limit"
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
	cfg.Policies = strangePolicies(t)
	return cfg
}

// TestPageInBrowser checks the status page's text, width and contrast at desktop and phone size, in
// light and dark mode. The -artifacts flag keeps the screenshots.
func TestPageInBrowser(t *testing.T) {
	b := startBrowser(t)
	node := busyNode()
	cfg := busyConfig(t, node)
	calls := int64(0)
	// Each reading of this fake clock advances it by one second and adds about 1,500 decisions to
	// the node's counters.
	cfg.Now = func() (now int64) {
		node.set(func(n *fakeNode) {
			calls++
			now = start + calls*1e9
			d := &n.snapshot.Decisions[limit.TokenBucket]
			d.Allowed += uint64(1000 + 10*(calls%40))
			d.Denied += uint64(500 - 10*(calls%30))
		})
		return now
	}
	s := newServer(t, cfg)
	for range samplesKept {
		now := cfg.Now()
		snapshot := node.Snapshot()
		s.history.add(sampleOf(&snapshot, now))
	}
	url := serveServer(t, s)
	var want []string
	for _, k := range append(strangeKeys(), strangeKeys()...) {
		want = append(want, readable(k.Key))
	}
	for _, width := range []int{1280, 390} {
		for _, scheme := range []string{"light", "dark"} {
			t.Run(fmt.Sprintf("%s %d", scheme, width), func(t *testing.T) {
				p := b.newTab(t, width, scheme)
				p.open(url + "/")
				var got []string
				p.eval(&got, `[...document.querySelectorAll(".keys .name")].map(e => e.textContent)`)
				if !slices.Equal(got, want) {
					t.Errorf("keys\n%q, want\n%q", got, want)
				}
				p.eval(&got, `[...document.querySelectorAll("[aria-labelledby=h-policies] .name")].map(e => e.textContent)`)
				if want := strangeOrder(); !slices.Equal(got, want) {
					t.Errorf("policies\n%q, want\n%q", got, want)
				}
				p.eval(&got, `[...document.querySelectorAll(".members .node")].map(e => e.textContent)`)
				if want := []string{"node-1", "node-2", "<script>node</script>"}; !slices.Equal(got, want) {
					t.Errorf("members %q, want %q", got, want)
				}
				var title string
				if p.eval(&title, `document.title`); title != "node-1 – rlserver" {
					t.Errorf("title %q", title)
				}
				var wider []string
				p.eval(&wider, `[...document.querySelectorAll("body *")]
					.filter(e => e.getBoundingClientRect().right > innerWidth + 1).map(e => e.outerHTML.slice(0, 80))`)
				var overflow int
				p.eval(&overflow, `document.documentElement.scrollWidth - innerWidth`)
				if len(wider) > 0 || overflow > 0 {
					t.Errorf("wider than %d: by %d; %q", width, overflow, wider)
				}
				var faint []string
				if p.eval(&faint, faintText); len(faint) > 0 {
					t.Errorf("too little contrast: %q", faint)
				}
				p.screenshot(fmt.Sprintf("page-%s-%d.png", scheme, width), width)
				p.expectCleanConsole()
			})
		}
	}
}

// faintText is JavaScript that lists the elements whose text contrast is below 4.5:1, the WCAG AA
// minimum for small text.
const faintText = `(() => {
	const rgb = s => s.match(/[\d.]+/g).map(Number);
	const light = c => { const [r, g, b] = rgb(c).map(v => (v /= 255) <= 0.04045 ? v / 12.92 : ((v + 0.055) / 1.055) ** 2.4); return 0.2126 * r + 0.7152 * g + 0.0722 * b; };
	const back = e => { for (; e; e = e.parentElement) { const c = getComputedStyle(e).backgroundColor; if (rgb(c)[3] !== 0) return c; } return "rgb(255,255,255)"; };
	return [...document.querySelectorAll("body *")]
		.filter(e => [...e.childNodes].some(n => n.nodeType === 3 && n.data.trim()) && e.offsetParent)
		.map(e => { const a = light(getComputedStyle(e).color), b = light(back(e)); return [e.outerHTML.slice(0, 60), (Math.max(a, b) + 0.05) / (Math.min(a, b) + 0.05)]; })
		.filter(([, ratio]) => ratio < 4.5).map(([e, ratio]) => e + " " + ratio.toFixed(2));
})()`

// The status page updates without a reload, and shows a warning after the server has stopped.
func TestPageStaysLive(t *testing.T) {
	b := startBrowser(t)
	node := busyNode()
	ln := listen(t)
	s := newServer(t, busyConfig(t, node))
	served := make(chan error, 1)
	go func() { served <- s.Serve(ln) }()
	p := b.newTab(t, 1280, "light")
	p.open("http://" + ln.Addr().String() + "/")
	var ok bool
	p.eval(&ok, `window.mark = true`)
	node.set(func(n *fakeNode) {
		n.snapshot.Keys = 987_654
		n.denied = []TopKey{{"<i>new</i>", 5}}
		n.policies = append(n.policies, PolicyCount{Name: "zz-idle-0", Decisions: 7_777_777, Denied: 7_777_776})
		n.snapshot.Cluster.Members[1].Alive = false
	})
	p.until(`document.body.textContent.includes("987,654") && document.querySelector(".name").textContent === "<i>new</i>"`)
	p.until(`document.querySelector(".policies tbody tr").textContent.includes("7,777,776")`)
	p.until(`[...document.querySelectorAll(".members td.bad")].filter(e => e.textContent.startsWith("unreachable")).length === 2`)
	if p.eval(&ok, `window.mark === true && document.getElementById("stale").hidden`); !ok {
		t.Error("the page reloaded or shows the stale warning")
	}
	p.expectCleanConsole()
	if err := s.Shutdown(t.Context()); err != nil {
		t.Error(err)
	}
	expectStopped(t, served)
	p.until(`!document.getElementById("stale").hidden && document.getElementById("stale").textContent.startsWith("Not up to date since")`)
}

// With JavaScript disabled, the status page reloads itself.
func TestPageWithoutScripts(t *testing.T) {
	b := startBrowser(t)
	url := serve(t, busyConfig(t, busyNode()))
	p := b.newTab(t, 1280, "light")
	p.call("Emulation.setScriptExecutionDisabled", map[string]any{"value": true}, nil)
	p.open(url + "/")
	p.wait("Page.loadEventFired", nil)
}

// The server refuses requests that reach it under an unknown host name, as in DNS rebinding.
func TestUnknownHostInBrowser(t *testing.T) {
	b := startBrowser(t)
	url := serve(t, busyConfig(t, busyNode()))
	_, port, _ := strings.Cut(strings.TrimPrefix(url, "http://"), ":")
	p := b.newTab(t, 1280, "light")
	for _, path := range []string{"/", "/metrics", "/live"} {
		p.open("http://rebound.test:" + port + path)
		var text string
		if p.eval(&text, `document.body.innerText`); !strings.HasPrefix(text, `host "rebound.test:`+port+`" is not one of`) {
			t.Errorf("%s shows %.100q", path, text)
		}
	}
}

// tab is one page of a browser.
type tab struct {
	*browser
	t       *testing.T
	session string
}

// newTab opens a browser tab with the given width in pixels and color scheme.
func (b *browser) newTab(t *testing.T, width int, scheme string) *tab {
	t.Helper()
	p := &tab{browser: b, t: t}
	var target struct{ TargetID string }
	p.call("Target.createTarget", map[string]any{"url": "about:blank"}, &target)
	var attached struct{ SessionID string }
	p.call("Target.attachToTarget", map[string]any{"targetId": target.TargetID, "flatten": true}, &attached)
	p.session = attached.SessionID
	for _, domain := range []string{"Page", "Runtime", "Log"} {
		p.call(domain+".enable", nil, nil)
	}
	p.call("Emulation.setDeviceMetricsOverride", map[string]any{"width": width, "height": 900, "deviceScaleFactor": 1, "mobile": width < 600}, nil)
	p.call("Emulation.setEmulatedMedia", map[string]any{"features": []any{map[string]any{"name": "prefers-color-scheme", "value": scheme}}}, nil)
	return p
}

// call sends a DevTools command to the tab and decodes its result. An error fails the test.
func (p *tab) call(method string, params, result any) {
	p.t.Helper()
	if err := p.send(p.session, method, params, result); err != nil {
		p.t.Fatalf("%s: %v", method, err)
	}
}

// open navigates to url and waits until the page has loaded.
func (p *tab) open(url string) {
	p.t.Helper()
	var navigation struct{ ErrorText string }
	p.call("Page.navigate", map[string]any{"url": url}, &navigation)
	if navigation.ErrorText != "" {
		p.t.Fatalf("%s: %s", url, navigation.ErrorText)
	}
	p.wait("Page.loadEventFired", nil)
}

// wait waits for an event of this tab.
func (p *tab) wait(method string, params any) {
	p.t.Helper()
	if err := p.event(p.session, method, params); err != nil {
		p.t.Fatalf("%s: %v", method, err)
	}
}

// eval evaluates JavaScript in the page and decodes the value into result. It awaits promises.
func (p *tab) eval(result any, expression string) {
	p.t.Helper()
	var answer struct {
		Result           struct{ Value json.RawMessage }
		ExceptionDetails *struct {
			Exception struct{ Description string }
		}
	}
	p.call("Runtime.evaluate", map[string]any{"expression": expression, "returnByValue": true, "awaitPromise": true}, &answer)
	if answer.ExceptionDetails != nil {
		p.t.Fatalf("%s: %s", expression, answer.ExceptionDetails.Exception.Description)
	}
	if err := json.Unmarshal(answer.Result.Value, result); err != nil {
		p.t.Fatalf("%s is %s: %v", expression, answer.Result.Value, err)
	}
}

// until waits up to 15 seconds for a JavaScript condition to become true in the page.
func (p *tab) until(condition string) {
	p.t.Helper()
	var held bool
	p.eval(&held, `new Promise(done => {
		const end = performance.now() + 15000;
		(function look() {
			if (`+condition+`) done(true);
			else if (performance.now() > end) done(false);
			else setTimeout(look, 50);
		})();
	})`)
	if !held {
		var body string
		p.eval(&body, `document.body.innerText`)
		p.t.Fatalf("timed out waiting for %s; the page shows\n%s", condition, body)
	}
}

// screenshot takes a picture of the whole page, and keeps it with -artifacts.
func (p *tab) screenshot(name string, width int) {
	p.t.Helper()
	var shot struct{ Data string }
	p.call("Page.captureScreenshot", map[string]any{"captureBeyondViewport": true}, &shot)
	picture, err := base64.StdEncoding.DecodeString(shot.Data)
	if err != nil {
		p.t.Fatal(err)
	}
	size, err := png.DecodeConfig(bytes.NewReader(picture))
	const scrollbar = 15
	if err != nil || size.Width > width || size.Width < width-scrollbar {
		p.t.Errorf("a picture of %d x %d, %v", size.Width, size.Height, err)
	}
	if err := os.WriteFile(filepath.Join(p.t.ArtifactDir(), name), picture, 0o600); err != nil {
		p.t.Error(err)
	}
}

// expectCleanConsole fails the test if the page threw an exception or the browser logged a message,
// such as a Content-Security-Policy violation.
func (p *tab) expectCleanConsole() {
	p.t.Helper()
	for _, complaint := range p.consoleMessages(p.session) {
		p.t.Errorf("browser console: %s", complaint)
	}
}
