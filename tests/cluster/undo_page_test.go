package cluster_test

import (
	"crypto/sha256"
	"fmt"
	"html"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/internal/testing/servertest/chromium"
	"github.com/rlserver/rlserver/tests/harness"
)

const (
	monthlyQuota = "RL.POLICY.SET monthly LIMIT 1000 ALGO fixed-window ANCHOR 1999-12-15 WINDOW "
	markupTier   = "<img/src=x>"
	undoButton   = `class="button undo"`
	undoForm     = `id="confirmation"`
)

// pageUser uses the status page of a node as a browser without JavaScript does. The name is also the password.
type pageUser struct {
	t    *testing.T
	node *harness.Node
	name string
	site string // the header Sec-Fetch-Site of a form
}

// shownPage is the response to a pageUser, after redirects.
type shownPage struct {
	t      *testing.T
	status int
	source string
}

func newPageUser(t *testing.T, n *harness.Node, name string) pageUser {
	t.Helper()
	return pageUser{t, n, name, "same-origin"}
}

func (u pageUser) send(method, path, body string) shownPage {
	u.t.Helper()
	request, err := http.NewRequestWithContext(u.t.Context(), method, "http://"+u.node.AdminAddr+path, strings.NewReader(body))
	if err != nil {
		u.t.Fatal(err)
	}
	if u.name != "" {
		request.SetBasicAuth(u.name, u.name)
	}
	if method == http.MethodPost {
		request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		request.Header.Set("Sec-Fetch-Site", u.site)
	}
	response, err := servertest.HTTPClient(u.t).Do(request)
	if err != nil {
		u.t.Fatal(err)
	}
	defer response.Body.Close()
	source, err := io.ReadAll(response.Body)
	if err != nil || strings.Contains(string(source), markupTier) {
		u.t.Fatalf("%s has a user's text as markup, or failed: %v", path, err)
	}
	return shownPage{u.t, response.StatusCode, string(source)}
}

func (u pageUser) open(path string) shownPage {
	u.t.Helper()
	return u.send(http.MethodGet, path, "")
}

func (u pageUser) plan(change int) shownPage {
	u.t.Helper()
	return u.open(fmt.Sprintf("/history?id=%d&confirm=undo", change))
}

// confirm posts the form of a plan, which another user or node may have shown.
func (u pageUser) confirm(plan shownPage) shownPage {
	u.t.Helper()
	form := regexp.MustCompile(`(?s)` + undoForm + `[^>]* action="([^"]*)"(.*?)</form>`).FindStringSubmatch(plan.source)
	if form == nil {
		u.t.Fatalf("the page has no form: %s", plan.text())
	}
	fields := url.Values{}
	for _, field := range regexp.MustCompile(`name="(\w+)" value="(\w*)"`).FindAllStringSubmatch(form[2], -1) {
		fields.Set(field[1], field[2])
	}
	return u.send(http.MethodPost, html.UnescapeString(form[1]), fields.Encode())
}

func oneLine(text string) string { return strings.Join(strings.Fields(text), " ") }

func (p shownPage) text() string {
	return oneLine(html.UnescapeString(regexp.MustCompile(`<[^>]*>`).ReplaceAllString(p.source, "")))
}

func (p shownPage) says(status int, texts ...string) shownPage {
	p.t.Helper()
	for _, text := range texts {
		if p.status != status || !strings.Contains(p.text(), text) {
			p.t.Errorf("want %d and %q, got %d: %s", status, text, p.status, p.text())
		}
	}
	return p
}

// has checks how often the HTML has a text.
func (p shownPage) has(times int, text string) shownPage {
	p.t.Helper()
	if got := strings.Count(p.source, text); got != times {
		p.t.Errorf("the page has %s %d times, want %d: %s", text, got, times, p.text())
	}
	return p
}

// runOn runs a subcommand that must succeed, and returns its output in one line.
func runOn(t *testing.T, n *harness.Node, words ...string) string {
	t.Helper()
	r := harness.Run(t, append(words, "--url", "http://"+n.AdminAddr)...)
	if r.Exit != 0 {
		t.Fatalf("%s: %+v", words, r)
	}
	return oneLine(r.Stdout)
}

func TestPageUndoesOnlyThePlanThatItHasShown(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		leader, others := harness.WaitLeader(t, harness.BalancedNodes(t)...)
		a, b := newPageUser(t, others[0], ""), newPageUser(t, others[1], "")
		a.open("/").has(0, "Latest change")
		leader.Do(t, monthlyQuota+"1mo")
		leader.Do(t, "RL.CHECK acme COST 400")
		leader.Do(t, monthlyQuota+"1m BUCKET wrong")
		<-time.After(2 * time.Minute) // in simulated time; the wrong window ends

		_, dryRun, _ := strings.Cut(runOn(t, leader, "undo", "2", "--dry-run"), "(resp) ")
		plan := a.plan(2).says(http.StatusOK, dryRun, "WINDOW 1m -> 1mo", "a former bucket still has its own")
		b.confirm(plan).says(http.StatusOK, "Change 2 is undone. The undo is change 3.", "3 undo 2")
		a.confirm(plan).says(http.StatusConflict, "no longer the one that was shown") // a second click
		harness.Dial(t, leader.Addr, nil).Expect(t, "RL.CHECK acme", "[:1 :1000 :599 ")

		// Changes 5 and 6 concern a record that is not among the first lines of the plan.
		file := "client,tier\n"
		for i := range 30 {
			file += fmt.Sprintf("c%02d,%s\n", i, markupTier)
		}
		runOn(t, leader, "clients", "import", servertest.WriteFile(t, "clients.csv", file))
		plan = a.plan(4).says(http.StatusOK, "- record c19 TIER "+markupTier+" and 10 more", "Undo it")
		leader.Do(t, "RL.CLIENT.SET c29 TIER pro")
		a.confirm(plan).says(http.StatusConflict, "nothing was undone").has(1, undoButton)
		plan = a.plan(4).says(http.StatusOK, "Conflict: record c29 has changed again", "Force the undo")
		leader.Do(t, "RL.CLIENT.SET c29 TIER gold")
		a.confirm(plan).says(http.StatusConflict, "nothing was undone")
		a.open("/clients").says(http.StatusOK, "30 clients")
		a.confirm(b.plan(4)).says(http.StatusOK, "The undo is change 7")
		if export := runOn(t, a.node, "clients", "export"); strings.Contains(export, "c29") {
			t.Errorf("a record is left: %s", export)
		}

		a.node.Do(t, "RL.RESET acme POLICY monthly")
		a.plan(8).says(http.StatusOK, "Cannot undo: change 8: a reset cannot be undone").has(0, undoForm)
		a.open("/history").has(7, undoButton)
		a.plan(9).says(http.StatusOK, "the history has no change 9").has(0, undoForm)
		a.open("/history?id=x&confirm=undo").says(http.StatusOK, "id must be the ID of a change")
		for _, path := range []string{"/history?id=7", "/history", "/history?id=x"} {
			a.send(http.MethodPost, path, "force=true").says(http.StatusBadRequest, "undo failed")
		}

		plan = a.plan(7)
		leader.Kill(t)
		b.node.Kill(t)
		a.confirm(plan).says(http.StatusServiceUnavailable, "undo failed")
		a.plan(7).says(http.StatusOK, "Cannot undo").has(0, undoForm)
		a.open("/").says(http.StatusOK, "Latest change reset by user default")
	})
}

func TestPageUndoRespectsRights(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		digest := fmt.Sprintf("%x", sha256.Sum256([]byte("<ada>"))) // in plain text, it would be refused as a placeholder
		users := servertest.WriteFile(t, "users.acl", `
user default on nopass ~* +@all
user <ada> on #`+digest+` ~* +@all
user careful on >careful ~* +@all -rl.client.del
user reader on >reader ~* +@read
user billing on >billing ~a* +@read +@clients
user robot on >robot ~* +@clients
user outsider on >outsider ~x* +@all -rl.policy.list
`)
		all := harness.BalancedNodes(t, append(withGateways(t), "--acl-file", users)...)
		as := func(name string) pageUser { return newPageUser(t, all[1], name) }
		all[1].Do(t, monthlyQuota+"1mo")
		all[1].Do(t, "RL.CLIENT.SET acme TIER "+markupTier)
		runOn(t, all[1], "clients", "import", servertest.WriteFile(t, "clients.csv", "client,tier\nglobex,pro\nabc,pro\nabd,pro\n"))

		for _, path := range []string{"/", "/live"} {
			as("reader").open(path).says(http.StatusOK, "Latest change change clients by user default, 2000-01-01", "+ record abc TIER pro", "and 2 more")
			as("billing").open(path).says(http.StatusOK, "+ record abc TIER pro", "and 1 more")
			as("outsider").open(path).says(http.StatusOK, "Healthy").has(0, "Latest change")
		}
		for name, buttons := range map[string]int{"<ada>": 3, "billing": 1, "careful": 1, "reader": 0} {
			as(name).open("/history").has(buttons, undoButton)
		}
		as("reader").open("/history").says(http.StatusOK, "Log in as the user admin to undo")
		as("reader").plan(2).says(http.StatusOK, "may not run RL.CLIENT.DEL").has(0, undoForm)
		as("billing").plan(3).says(http.StatusOK, "may not see all").has(0, undoForm).has(0, "globex")

		plan := as("<ada>").plan(2)
		as("reader").confirm(plan).says(http.StatusForbidden, "may not run RL.CLIENT.DEL")
		as("robot").confirm(plan).says(http.StatusForbidden, "does not have permission").has(0, "Healthy")
		as("outsider").confirm(plan).says(http.StatusNotFound, "no change 2").has(0, "acme")
		as("nobody").confirm(plan).says(http.StatusUnauthorized, "password")
		for _, site := range []string{"", "cross-site", "same-site"} {
			pageUser{t, all[1], "<ada>", site}.confirm(plan).says(http.StatusForbidden, "cross-origin")
		}
		gateway := newPageUser(t, startGateway(t, "g1", all[0]), "")
		gateway.confirm(plan).says(http.StatusNotImplemented, "ask a member")
		gateway.open("/").has(0, "Latest change")

		as("<ada>").confirm(plan).says(http.StatusOK, "The undo is change 4", "by user <ada> through the admin port").has(0, "<ada>")
		as("billing").open("/").says(http.StatusOK, "Latest change undo 2 by user <ada>", "- record acme TIER "+markupTier).has(0, "<ada>")
		if line := all[1].ExpectLog(t, "a change through the admin server failed"); line["action"] != "undo" || line["user"] != "reader" {
			t.Errorf("the reader's form was logged as %v", line)
		}
	})
}

// TestUndoInBrowser follows the overview's latest change to its undo. The -artifacts flag keeps the screenshots.
func TestUndoInBrowser(t *testing.T) {
	servertest.Long(t)
	t.Parallel()
	browser := chromium.Start(t)
	all := harness.BalancedNodes(t)
	all[0].Do(t, monthlyQuota+"1mo")
	all[0].Do(t, "RL.CLIENT.SET "+strings.Repeat("w", 200)+" TIER "+markupTier)
	for width, scheme := range map[int]string{1280: "light", 390: "dark"} {
		p := browser.NewTab(t, width, scheme)
		inspect := func(name, selector, text string) {
			t.Helper()
			p.Until(fmt.Sprintf(`document.querySelector(%q)?.textContent.includes(%q)`, selector, text))
			p.ExpectLegible(width)
			p.Screenshot(fmt.Sprintf("%s-%d.png", name, width), width)
		}
		p.Open("http://" + all[1].AdminAddr + "/")
		all[0].Do(t, monthlyQuota+"1m")
		inspect("overview", "#latest", "WINDOW 1mo -> 1m") // without a reload
		p.Click("#latest a")
		inspect("history", "#history", markupTier)
		p.Click("a.undo")
		inspect("plan", "#plan", "WINDOW 1m -> 1mo")
		p.Click("#undo")
		inspect("undone", "#result", "is undone")
		p.ExpectCleanConsole()
	}
	if changes := runOn(t, all[2], "history", "--count", "1"); !strings.Contains(changes, "undo 5 by default (http)") {
		t.Errorf("another node lists %s", changes)
	}
}
