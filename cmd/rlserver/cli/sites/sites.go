// Package sites finds the lines of nginx's configuration that do not go with the server.conf of rlserver init.
package sites

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
)

const ourCheck = "auth_request /_rlserver"

// report has the lines that need attention, each with its advice.
type report struct {
	entries []string
	err     error
}

// Check reads nginx's main file and all that it includes, and prints the lines that need attention. It fails if a
// site would lose its limits or its login, or if it cannot read a file. While no site includes server.conf, it
// judges the logins of all sites, unless otherSite is set.
func Check(w io.Writer, file string, otherSite bool) error {
	var top statement
	if err := top.read(file); err != nil {
		return fmt.Errorf("cannot read the sites, so they are not approved: %w", err)
	}
	var r report
	unsure := !otherSite && !top.contains(ourCheck)
	for _, s := range top.below() {
		if s.name == "server" && s.contains(ourCheck) {
			r.judgeServer(s)
		}
		if isLogin := s.enables("auth_request") || s.text() == "satisfy any"; isLogin && unsure {
			r.fail(s, "Where this line applies, the site would lose either its login or its limits.\n"+
				"  If it does not apply to the site that you limit, run this again with --other-site.")
		}
	}
	fmt.Fprint(w, strings.Join(r.entries, ""))
	return r.err
}

func (r *report) note(s *statement, advice string) {
	if entry := fmt.Sprintf("%v\n  %s\n", s, advice); !slices.Contains(r.entries, entry) {
		r.entries = append(r.entries, entry)
	}
}

func (r *report) fail(s *statement, advice string) {
	r.note(s, advice)
	r.err = errors.New("a site would lose its limits or its login")
}

func (r *report) judgeServer(server *statement) {
	if s := catcher(server); s != nil {
		r.fail(s, "This line catches the check. Move the include of server.conf above it.")
	}
	if s := server.parent.inherited("auth_request"); s.enables("auth_request") {
		r.fail(s, "server.conf switches this login off.")
	}
	if pages := server.pagesFor403(); len(pages) > 1 && pages[1].target() != "@limited" {
		r.note(pages[1], "Note: this page is not shown for status 403. Move the line above the include of server.conf.")
	}
	for _, s := range server.below() {
		if s.name == "error_page" && slices.Contains(s.args, "429") {
			r.note(s, "Note: nginx cannot show this page for a denial. See docs/guides/troubleshooting.md for one that it can.")
		}
	}
	for _, name := range []string{"error_page", "add_header"} {
		if s := server.parent.own(name); s != nil && server.own(name) == nil {
			r.note(s, fmt.Sprintf("Note: server.conf hides the %s lines of http. Repeat them in the server that ends at %s:%d.",
				name, server.file, server.line))
		}
	}
	for _, block := range append([]*statement{server}, server.below()...) {
		if len(block.body) > 0 && !block.ours && block.inherited("auth_request").enables("auth_request") {
			r.judgeLogins(server, block)
			r.judgePages(server, block)
		}
	}
}

func (r *report) judgeLogins(server, block *statement) {
	if s := block.inherited("auth_request"); s.text() != ourCheck {
		r.fail(s, "This line switches the limits off.")
	}
	if s := block.inherited("satisfy"); s != nil && s.text() == "satisfy any" {
		r.fail(s, "With this line, a request that rlserver allows needs no login.")
	}
	if s := cmp.Or(block.inherited("rewrite_by_lua_block"), block.inherited("rewrite_by_lua_file")); s != nil {
		r.note(s, "Note: this code runs before the check. If it tests a password, use access_by_lua, which runs after it.")
	}
	if s := block.earlyLogin(); s != nil && !block.followsCheck(server) {
		r.fail(s, "nginx runs this login before the check, so passwords can be guessed without a limit.\n"+
			"  Move all lines of its location into a new one: location @login { ... }\n"+
			"  In their place, write: try_files /no-such-file @login;\n"+
			"  Or include server.conf only in a second server that forwards to this one.")
	}
}

func (r *report) judgePages(server, block *statement) {
	pages := block.pagesFor403()
	if s := block.own("error_page"); s != nil && len(pages) == 0 {
		r.note(s, "Note: a denial has status 403 here. Add: error_page 403 = @limited;")
	}
	// A jump to a named location skips the lines of the server, among them the one that restores a denial.
	if len(pages) > 0 && strings.HasPrefix(pages[0].target(), "@") && pages[0].target() != "@limited" {
		denies := func(s *statement) bool {
			return slices.Equal(s.condition(), []string{"$rl_limited"}) && s.parent.target() == pages[0].target()
		}
		if !slices.ContainsFunc(server.below(), denies) {
			r.fail(pages[0], "This location would answer denied requests too. Begin it with: if ($rl_limited) { return 429; }")
		}
	}
	owner := block
	for owner != server && owner.own("error_page") == nil {
		owner = owner.parent
	}
	if pages = owner.pagesFor403(); len(pages) != 1 || pages[0].target() != "@limited" {
		return
	}
	for _, protocol := range []string{"proxy", "fastcgi", "uwsgi"} {
		name := protocol + "_intercept_errors"
		if s := block.inherited(name); s.enables(name) && block.own(protocol+"_pass") != nil {
			r.note(s, "Note: nginx now also replaces the application's own 403. To keep its body, turn this off for an API.")
		}
	}
}

var (
	secretVariable = regexp.MustCompile(`(?i)^\$\w*(auth|authorization|key|token|secret|password|secure_link)\b`)
	presenceTest   = regexp.MustCompile(`^\$(http|arg|cookie)_\w+( !?= )?$`)
)

// earlyLogin returns the line with which the block refuses a wrong password before auth_request runs, or nil.
func (s *statement) earlyLogin() *statement {
	for _, name := range []string{"auth_basic", "auth_digest", "auth_gss", "auth_jwt", "auth_ldap", "auth_pam"} {
		if login := s.inherited(name); login.enables(name) {
			return login
		}
	}
	answer, condition := s.own("return"), strings.Join(s.condition(), " ")
	if answer == nil || s.name != "if" || presenceTest.MatchString(condition) {
		return nil
	}
	if slices.Contains(answer.args, "401") || secretVariable.MatchString(condition) {
		return answer
	}
	return nil
}

// followsCheck reports whether the block is in a named location that only try_files leads to, which runs after the check.
func (s *statement) followsCheck(server *statement) bool {
	for s != server && s.name != "location" {
		s = s.parent
	}
	jumps := func(page *statement) bool { return page.name == "error_page" && page.target() == s.target() }
	return strings.HasPrefix(s.target(), "@") && !slices.ContainsFunc(server.below(), jumps)
}

// catcher returns the server's first line that would take the check elsewhere, or nil.
func catcher(server *statement) *statement {
	for _, s := range server.body {
		condition := s.condition()
		if strings.Join(condition, " ") == "$uri = /_rlserver" {
			return nil
		}
		if s.rewritesCheck() {
			return s
		}
		if len(condition) == 0 {
			continue
		}
		for _, line := range s.body {
			if catchesIf(condition, line) {
				return line
			}
		}
	}
	return nil
}

var (
	pathVariable = regexp.MustCompile(`\$(uri|document_uri|request_filename)`)
	redirection  = regexp.MustCompile(`^rewrite \S+ (https?:|\$scheme|\S+ (permanent|redirect)$)`)
)

func catchesIf(condition []string, line *statement) bool {
	if !pathVariable.MatchString(strings.Join(condition, " ")) {
		// The condition is the same for the request, which a return or a redirection ends before its check.
		return line.rewritesCheck() && !redirection.MatchString(line.text())
	}
	if line.name != "return" && !line.rewritesCheck() {
		return false
	}
	if len(condition) != 3 {
		return strings.HasPrefix(condition[0], "!")
	}
	operator, pattern := condition[1], condition[2]
	if strings.HasSuffix(operator, "*") {
		pattern = "(?i)" + pattern
	}
	if strings.Contains(operator, "~") {
		return mayGive(pattern, operator[0] != '!')
	}
	return operator == "!="
}

func (s *statement) rewritesCheck() bool {
	return s.name == "rewrite" && len(s.args) > 0 && mayGive(s.args[0], true)
}

// mayGive reports whether matching the check's path gives that result. A pattern that only PCRE knows may give either.
func mayGive(pattern string, result bool) bool {
	matched, err := regexp.MatchString(pattern, "/_rlserver")
	return err != nil || matched == result
}
