package chromium

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"image/png"
	"os"
	"path/filepath"
	"strconv"
	"testing"
)

// Tab is one page of a browser.
type Tab struct {
	*Browser
	t       *testing.T
	session string
}

// NewTab opens a browser tab with the given width in pixels and color scheme.
func (b *Browser) NewTab(t *testing.T, width int, scheme string) *Tab {
	t.Helper()
	p := &Tab{Browser: b, t: t}
	var target struct{ TargetID string }
	p.Call("Target.createTarget", map[string]any{"url": "about:blank"}, &target)
	var attached struct{ SessionID string }
	p.Call("Target.attachToTarget", map[string]any{"targetId": target.TargetID, "flatten": true}, &attached)
	p.session = attached.SessionID
	for _, domain := range []string{"Page", "Runtime", "Log"} {
		p.Call(domain+".enable", nil, nil)
	}
	p.Call("Emulation.setDeviceMetricsOverride", map[string]any{"width": width, "height": 900, "deviceScaleFactor": 1, "mobile": width < 600}, nil)
	p.Call("Emulation.setEmulatedMedia", map[string]any{"features": []any{map[string]any{"name": "prefers-color-scheme", "value": scheme}}}, nil)
	return p
}

// Call sends a DevTools command to the tab and decodes its result. An error fails the test.
func (p *Tab) Call(method string, params, result any) {
	p.t.Helper()
	if err := p.send(p.session, method, params, result); err != nil {
		p.t.Fatalf("%s: %v", method, err)
	}
}

// Open navigates to url and waits until the page has loaded.
func (p *Tab) Open(url string) {
	p.t.Helper()
	var navigation struct{ ErrorText string }
	p.Call("Page.navigate", map[string]any{"url": url}, &navigation)
	if navigation.ErrorText != "" {
		p.t.Fatalf("%s: %s", url, navigation.ErrorText)
	}
	p.Wait("Page.loadEventFired", nil)
}

// Wait waits for an event of this tab.
func (p *Tab) Wait(method string, params any) {
	p.t.Helper()
	if err := p.event(p.session, method, params); err != nil {
		p.t.Fatalf("%s: %v", method, err)
	}
}

// Eval evaluates JavaScript in the page and decodes the value into result. It awaits promises.
func (p *Tab) Eval(result any, expression string) {
	p.t.Helper()
	var answer struct {
		Result           struct{ Value json.RawMessage }
		ExceptionDetails *struct {
			Exception struct{ Description string }
		}
	}
	p.Call("Runtime.evaluate", map[string]any{"expression": expression, "returnByValue": true, "awaitPromise": true}, &answer)
	if answer.ExceptionDetails != nil {
		p.t.Fatalf("%s: %s", expression, answer.ExceptionDetails.Exception.Description)
	}
	if err := json.Unmarshal(answer.Result.Value, result); err != nil {
		p.t.Fatalf("%s is %s: %v", expression, answer.Result.Value, err)
	}
}

// Until waits up to 15 seconds for a JavaScript condition to become true in the page.
func (p *Tab) Until(condition string) {
	p.t.Helper()
	var held bool
	p.Eval(&held, `new Promise(done => {
		const end = performance.now() + 15000;
		(function look() {
			if (`+condition+`) done(true);
			else if (performance.now() > end) done(false);
			else setTimeout(look, 50);
		})();
	})`)
	if !held {
		var body string
		p.Eval(&body, `document.body.innerText`)
		p.t.Fatalf("timed out waiting for %s; the page shows\n%s", condition, body)
	}
}

// Screenshot takes a picture of the whole page, and keeps it with -artifacts.
func (p *Tab) Screenshot(name string, width int) {
	p.t.Helper()
	var shot struct{ Data string }
	p.Call("Page.captureScreenshot", map[string]any{"captureBeyondViewport": true}, &shot)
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

// ExpectCleanConsole fails the test if the page threw an exception or the browser logged a message,
// such as a Content-Security-Policy violation.
func (p *Tab) ExpectCleanConsole() {
	p.t.Helper()
	for _, complaint := range p.consoleMessages(p.session) {
		p.t.Errorf("browser console: %s", complaint)
	}
}

// Click presses and releases the mouse on the first element that matches selector, and waits until
// the next page has loaded.
func (p *Tab) Click(selector string) {
	p.t.Helper()
	// The page holds still while the pointer is on a link or a button. Point at it before its place is
	// read, because a refresh could otherwise move it before the mouse arrives.
	var ok bool
	p.Eval(&ok, `document.querySelector(`+strconv.Quote(selector)+`)
		.dispatchEvent(new PointerEvent("pointermove", {bubbles: true}))`)
	p.Mouse(selector, "mouseMoved", "mousePressed", "mouseReleased")
	p.Wait("Page.loadEventFired", nil)
}

// Mouse sends mouse events to the middle of the first element that matches selector.
func (p *Tab) Mouse(selector string, events ...string) {
	p.t.Helper()
	var at struct{ X, Y float64 }
	p.Eval(&at, `(e => {
		e.scrollIntoView({block: "nearest"});
		const r = e.getBoundingClientRect();
		return {x: r.x + r.width / 2, y: r.y + r.height / 2};
	})(document.querySelector(`+strconv.Quote(selector)+`))`)
	for _, event := range events {
		p.Call("Input.dispatchMouseEvent", map[string]any{"type": event, "x": at.X, "y": at.Y, "button": "left", "clickCount": 1}, nil)
	}
}

// Type replaces the text of the field that matches selector, and leaves the focus there.
func (p *Tab) Type(selector, text string) {
	p.t.Helper()
	var ok bool
	p.Eval(&ok, `(e => (e.focus(), e.select(), true))(document.querySelector(`+strconv.Quote(selector)+`))`)
	p.Call("Input.insertText", map[string]any{"text": text}, nil)
}

// ExpectLegible fails the test if the page is wider than width pixels, or has text with too little
// contrast.
func (p *Tab) ExpectLegible(width int) {
	p.t.Helper()
	var wider []string
	p.Eval(&wider, `[...document.querySelectorAll("body *")]
					.filter(e => e.getBoundingClientRect().right > innerWidth + 1).map(e => e.outerHTML.slice(0, 80))`)
	var overflow int
	p.Eval(&overflow, `document.documentElement.scrollWidth - innerWidth`)
	if len(wider) > 0 || overflow > 0 {
		p.t.Errorf("wider than %d: by %d; %q", width, overflow, wider)
	}
	var faint []string
	if p.Eval(&faint, faintText); len(faint) > 0 {
		p.t.Errorf("too little contrast: %q", faint)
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
