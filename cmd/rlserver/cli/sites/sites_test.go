package sites

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// writeSite returns the main file of a limited server. The lines begin on line 2.
func writeSite(t *testing.T, lines string) string {
	t.Helper()
	dir := t.TempDir()
	for name, text := range map[string]string{
		"nginx.conf":                 "http { server { include rlserver/proxy/server.conf;\n" + lines + "\n} }",
		"rlserver/proxy/server.conf": "if ($uri = /_rlserver) { break; } auth_request /_rlserver; error_page 403 = @limited;",
		"parts/.hidden":              "satisfy any;",
		"parts/empty":                "",
		"parts/open":                 "satisfy any;",
	} {
		if err := os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return filepath.Join(dir, "nginx.conf")
}

// hardLines are valid in nginx, and harmless.
func hardLines() []string {
	return []string{
		"content_by_lua_block { local t = {ok = true} }",
		"content_by_lua_block { ngx.say(#t) }",
		"content_by_lua_block { if #t > 0 then t = {\n} end }",
		`content_by_lua_block { ngx.say("}", '\'}', "\\") }`,
		`content_by_lua_block { ngx.say("{") }`,
		"content_by_lua_block { -- it's }\n }",
		"content_by_lua_block { --[[ }\n satisfy any; ]] x = [==[ ]] } ]==] }",
		"content_by_lua_block # a {\n{ x = '}' }",
		"set_by_lua_block $a { return 1 -- it's\n } access_by_lua_block { x = '{' }",
		"# content_by_lua_block {",
		`add_header A "content_by_lua_block {";`,
		`content_by_lua 'ngx.say("}")';`,
		`perl 'sub { my $r = shift; return "\'}"; }';`,
		"js_content main.hello; js_set $a main.a;",
		`add_header A "\\"; add_header B 'a\'}';`,
		"add_header A `a; add_header B a#b; add_header C it's;",
		`add_header A ${host}b${uri}; add_header B a\;satisfy\ any;`,
		`location ~ "^/a{2,3}$" { } location ~ ^/b\{c\} { }`,
		"types { text/html html; satisfy any; }",
		"add_header A b; # }\r\nadd_header B c; # a\rsatisfy any;\r",
		"add_header A \xff\xfe; # \xe4",
		"include parts/[!o]*; include none/*.conf;",
	}
}

func TestCheckKeepsItsPlace(t *testing.T) {
	for _, lines := range hardLines() {
		var out strings.Builder
		around := func(middle string) string {
			return "location /a { " + lines + "\n} location /b { " + middle + " }\nlocation /c { " + lines + "\n}"
		}
		if err := Check(&out, writeSite(t, around("")), false); err != nil || out.Len() > 0 {
			t.Errorf("%s: got %v and %q, want approval", lines, err, &out)
		}
		want := fmt.Sprintf("nginx.conf:%d: satisfy any\n  With this line", 3+strings.Count(lines, "\n"))
		if err := Check(&out, writeSite(t, around(`"satisfy" 'any';`)), true); err == nil || !strings.Contains(out.String(), want) {
			t.Errorf("%s: got %v and %q, want %q", lines, err, &out, want)
		}
	}
}

func TestCheckDoesNotApproveWhatItCannotRead(t *testing.T) {
	for lines, want := range map[string]string{
		"include missing.conf;":                          "nginx.conf:2: include missing.conf: open ",
		"include parts;":                                 "nginx.conf:2: include parts: read ",
		"include parts/[;":                               "nginx.conf:2: include parts/[: syntax error",
		"include nginx.conf;":                            "includes itself",
		"add_header A a}b;":                              "on line 2",
		"add_header A 'b;":                               "at line 2",
		"} } } satisfy any;":                             "on line 2",
		"location /a {":                                  "nginx.conf: unexpected eof in block",
		"content_by_lua_block { x = [[ }":                "nginx.conf",
		"set $a b#c; content_by_lua_block { x = '{}' } ": "nginx.conf:2: content_by_lua_block",
	} {
		err := Check(io.Discard, writeSite(t, lines), true)
		if err == nil || !strings.Contains(err.Error(), "not approved") || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", lines, err, want)
		}
	}
}

func FuzzCheck(f *testing.F) {
	for _, lines := range append(hardLines(), "if () { return; } if { rewrite; } error_page; location @ { auth_basic; }") {
		f.Add(lines)
	}
	f.Fuzz(func(t *testing.T, lines string) {
		if strings.Contains(lines, "include") {
			t.Skip("it could name any file of this machine")
		}
		_ = Check(io.Discard, writeSite(t, lines), false) // it must not panic
	})
}
