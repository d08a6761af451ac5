package upgrade_test

import (
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// initFolder is where a release writes its folder. Some files name it, so it is the same on every machine.
const initFolder = "/tmp/rlserver-test-fixture"

// writeInit lets the release write the folder of init. In its script, always has the files that a later run must
// leave as they are, and after has texts that files must have after that run.
func writeInit(w writer) {
	t := w.t
	t.Helper()
	must(t, os.Mkdir(initFolder, 0o700))
	defer func() { must(t, os.RemoveAll(initFolder)) }()
	const choices = "--proxy traefik --listen 0.0.0.0:81 --app web:82 192.0.2.5 2001:db8::6 c.example"
	args := append([]string{"init", "--out", initFolder}, strings.Fields(choices)...)
	if w.level >= 10 {
		args = append(args, "--proxy-hosts", "web")
	}
	run(t, w.program, args...)

	// The release passes these values on to the other folders.
	for _, file := range glob(t, initFolder, "operator/*.secret") {
		name := strings.TrimSuffix(filepath.Base(file), ".secret")
		secret := "the-" + name + "-secret-of-a-test-fixture-and-nothing-else\n"
		must(t, os.WriteFile(filepath.Join(initFolder, file), []byte(secret), 0o600))
	}
	run(t, w.program, "init", "--out", initFolder)

	s := &script{time: time.Now()}
	for _, file := range glob(t, initFolder, "*/*.secret", "*/*.crt", "*/*.key") {
		s.always = append(s.always, step{file, hashOf(t, initFolder, file)})
	}
	for _, file := range glob(t, initFolder, "*/rlserver.conf") {
		lines := strings.Split(readFile(t, initFolder, file), "\n")
		settings := slices.DeleteFunc(lines, func(line string) bool { return line == "" || line[0] == '#' })
		s.after = append(s.after, step{file, strings.Join(settings, "\n")})
	}
	s.after = append(s.after,
		step{"proxy/traefik.yml", "0.0.0.0:81"},
		step{"proxy/dynamic.yml", "web:82"},
		step{"operator/deploy", "nodes='192.0.2.5 2001:db8::6 c.example'\nproxies='web'"})
	w.write(initFolder, s)
}

// openInit checks that the current code accepts a node's files as they are, takes the folder over, and renews its
// certificates with the release's CA.
func openInit(t *testing.T, folder string, s *script) {
	t.Helper()
	const host = "c.example"
	settings := strings.ReplaceAll(readFile(t, folder, host+"/rlserver.conf"), "/etc/rlserver", filepath.Join(folder, host))
	run(t, "", "check", "--config", servertest.WriteFile(t, "rlserver.conf", settings), "--dir", t.TempDir())

	for range 2 {
		run(t, "", "init", "--out", folder, "--proxy-hosts", "web")
		for _, file := range s.always {
			if hashOf(t, folder, file.request) != file.reply {
				t.Errorf("%s has changed", file.request)
			}
		}
		for _, file := range s.after {
			for want := range strings.SplitSeq(file.reply, "\n") {
				if !strings.Contains(readFile(t, folder, file.request), want) {
					t.Errorf("%s lacks %s", file.request, want)
				}
			}
		}
	}

	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(readFile(t, folder, "operator/ca.crt")))
	old := readFile(t, folder, host+"/server.crt")
	run(t, "", "init", "--out", folder, "--renew")
	server := filepath.Join(folder, host, "server")
	renewed, err := tls.LoadX509KeyPair(server+".crt", server+".key")
	must(t, err)
	_, err = renewed.Leaf.Verify(x509.VerifyOptions{DNSName: host, Roots: roots})
	must(t, err)
	if readFile(t, folder, host+"/server.crt") == old {
		t.Error("the certificate was not renewed")
	}
}

// glob returns the files in a folder that match some patterns, relative to that folder.
func glob(t *testing.T, folder string, patterns ...string) (files []string) {
	t.Helper()
	for _, pattern := range patterns {
		found, err := fs.Glob(os.DirFS(folder), pattern)
		must(t, err)
		files = append(files, found...)
	}
	return files
}

func readFile(t *testing.T, folder, file string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(folder, file))
	must(t, err)
	return string(text)
}

func hashOf(t *testing.T, folder, file string) string {
	t.Helper()
	return fmt.Sprintf("sha256=%x", sha256.Sum256([]byte(readFile(t, folder, file))))
}

// writeNginxInit lets a release without --api-key-header write a folder for nginx. Its script has only the time.
func writeNginxInit(w writer) {
	w.t.Helper()
	const folder = initFolder + "-nginx"
	must(w.t, os.Mkdir(folder, 0o700))
	defer func() { must(w.t, os.RemoveAll(folder)) }()
	run(w.t, w.program, "init", "--out", folder, "--proxy", "nginx", "node")
	w.write(folder, &script{time: time.Now()})
}

// openNginxInit first edits the folder, as a user who has followed the release's comment on API keys in Authorization.
func openNginxInit(t *testing.T, folder string) {
	t.Helper()
	expect := func(exit int, want string, args ...string) {
		t.Helper()
		got := harness.Run(t, append([]string{"init", "--out", folder}, args...)...)
		if got.Exit != exit || !strings.Contains(got.Stderr, want) {
			t.Fatalf("init %q: got %+v, want exit %d and %q", args, got, exit, want)
		}
	}
	file := filepath.Join(folder, "proxy/server.conf")
	edited := strings.Replace(readFile(t, folder, "proxy/server.conf"), "$http_x_api_key", "$http_authorization", 1)
	servertest.ReplaceFile(t, file, []byte(edited))

	expect(1, "--api-key-header Authorization")
	must(t, os.Remove(file+".new"))
	for range 2 {
		expect(0, "", "--change", "proxy")
		stamp := regexp.MustCompile(`echo (\w+) >"\$out/operator/deployed"`).FindStringSubmatch(readFile(t, folder, "operator/deploy"))
		servertest.ReplaceFile(t, filepath.Join(folder, "operator/deployed"), []byte(stamp[1]))
	}
	expect(1, "server.conf, which you have edited, still has an old secret", "--drop-old", "proxy")
	if readFile(t, folder, "proxy/server.conf") != edited {
		t.Error("the edit is lost")
	}
}
