package docs_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// TestTutorials runs every page of the manual that has a ```console block, from its first
// block to its last, except for two pages with their own tests. In such a
// block, $ starts a command, > continues it, and other lines are its output. A fence
// with a file name, such as ```yaml limits.yaml, creates that file. In the output:
//
//	#    two spaces and # start a comment
//	~    starts a comment too, and lets the line's numbers vary
//	...  matches any text within a line, or any number of lines
func TestTutorials(t *testing.T) {
	for _, page := range manualPages(t) {
		file := filepath.Join("..", "..", page)
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if bytes.Contains(text, []byte("```console\n")) && file != protectPage && file != plansPage {
			t.Run(strings.TrimPrefix(page, "docs/"), func(t *testing.T) { runPage(t, file) })
		}
	}
}

// TestTranscripts runs longer shell sessions in the format of TestTutorials. They check behavior
// that the guides describe without an example.
func TestTranscripts(t *testing.T) {
	for _, page := range []string{"policies.md", "command-line.md", "cluster.md", "gateways.md", "persistence.md"} {
		t.Run(page, func(t *testing.T) { runPage(t, filepath.Join("testdata", page)) })
	}
}

func runPage(t *testing.T, page string) {
	t.Helper()
	steps := readPage(t, page)
	r := newRunner(t)
	if firstWith(steps, "make cluster") >= 0 {
		r.addCheckout(t)
	}
	for _, s := range steps {
		r.runStep(t, page, s)
	}
}

// readPage returns the steps of a page, and checks that the programs for them are installed.
func readPage(t *testing.T, page string) []step {
	t.Helper()
	servertest.Need(t, "redis-cli", "--version")
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	steps := readTutorial(string(text))
	if len(steps) < 3 {
		t.Fatalf("found only %d steps in %s, want at least 3", len(steps), page)
	}
	if filepath.Base(page) == "cluster.md" {
		servertest.Long(t)
	}
	if firstWith(steps, "curl ") >= 0 {
		servertest.Need(t, "curl", "--version")
	}
	if bytes.Contains(text, []byte("\njq ")) {
		servertest.Need(t, "jq", "--version")
	}
	if firstWith(steps, "python3 ") >= 0 {
		servertest.Need(t, python, "-c", "import redis")
	}
	if firstWith(steps, "caddy ") >= 0 {
		servertest.Need(t, "caddy", "version")
	}
	return steps
}

// firstWith returns the index of the first step whose command contains text, or -1.
func firstWith(steps []step, text string) int {
	return slices.IndexFunc(steps, func(s step) bool { return strings.Contains(s.command, text) })
}

// step is a tutorial's command with its expected output, or a file to create.
type step struct {
	line    int // line number in the Markdown file
	command string
	file    string // if set, want is written to this file
	want    []string
}

func readTutorial(text string) (steps []step) {
	kind := "" // text after the current code block's opening fence; empty outside a block
	for i, line := range strings.Split(text, "\n") {
		last := len(steps) - 1
		switch fence, ok := strings.CutPrefix(line, "```"); {
		case ok && kind != "":
			kind = ""
		case ok:
			kind = fence
			if _, file, ok := strings.Cut(fence, " "); ok {
				steps = append(steps, step{line: i + 1, file: file})
			}
		case kind == "console" && strings.HasPrefix(line, "$ "):
			steps = append(steps, step{line: i + 1, command: line[2:]})
		case kind == "console" && strings.HasPrefix(line, "> ") && len(steps[last].want) == 0:
			steps[last].command += "\n" + line[2:]
		case kind == "console", strings.Contains(kind, " "):
			steps[last].want = append(steps[last].want, line)
		}
	}
	return steps
}

// pattern returns the expression that the output must match.
func (s *step) pattern() *regexp.Regexp {
	comment := regexp.MustCompile(`\s{2,}([#~])( .*)?$`)
	number := regexp.MustCompile(`\d+`)
	var b strings.Builder
	for _, line := range s.want {
		if strings.TrimSpace(line) == "..." {
			b.WriteString(`(.*\n)*?`)
			continue
		}
		numbersVary := false
		if at := comment.FindStringSubmatchIndex(line); at != nil && at[0] > 0 { // an edit may begin with ~
			numbersVary = line[at[2]] == '~'
			line = line[:at[0]]
		}
		line = strings.ReplaceAll(regexp.QuoteMeta(line), `\.\.\.`, `.*`)
		if numbersVary {
			line = number.ReplaceAllString(line, `\d+`)
		}
		b.WriteString(line + `\n`)
	}
	return regexp.MustCompile(`^` + b.String() + `$`)
}

// python has the newest redis-py. scripts/install-test-deps installs it.
const python = "../../.cache/python/bin/python"

// The folders of the checkout that pages may read.
const (
	replayFiles = "examples/replay"
	socialFiles = "examples/recipes/social"
)

// runner runs the steps of a page in a temporary folder, which has a copy of these.
type runner struct {
	folder   string
	address  string // replaces 127.0.0.1, so that the page's ports are free
	path     string
	env      []string                // additional environment of the servers
	node     *harness.Node           // if set, it gets what the page sends to the ports 7379 and 8379
	jobs     map[int]*harness.Server // background servers by shell job number
	starting []*harness.Server       // jobs that have not logged "ready" yet
}

func newRunner(t *testing.T) *runner {
	t.Helper()
	r := &runner{folder: t.TempDir(), address: "127.0.0.1", jobs: map[int]*harness.Server{}}
	if runtime.GOOS == "linux" { // Linux routes all of 127/8 to loopback
		r.address = fmt.Sprintf("127.%d.%d.%d", 64+rand.IntN(64), 1+rand.IntN(254), 1+rand.IntN(254))
	}
	for _, example := range []string{replayFiles, socialFiles} {
		if err := os.CopyFS(filepath.Join(r.folder, example), os.DirFS("../../"+example)); err != nil {
			t.Fatal(err)
		}
	}
	bin := t.TempDir()
	r.path = bin + string(os.PathListSeparator) + os.Getenv("PATH")
	cli, err := exec.LookPath("redis-cli")
	if err != nil {
		t.Fatal(err)
	}
	interpreter, err := filepath.Abs(python)
	if err != nil {
		t.Fatal(err)
	}
	for name, script := range map[string]string{
		"python3":   fmt.Sprintf(`exec '%s' "$@"`, interpreter),
		"redis-cli": fmt.Sprintf(`exec '%s' -h %s --no-raw "$@"`, cli, r.address),
		"rlserver": fmt.Sprintf(`case "$1 $2" in
*" check") ;;
"exempt "* | "unexempt "* | \
"status "* | "top "* | "explain "* | "block "* | "unblock "* | "reset "* | "grant "* | "backup "* | "restore "* | \
"history "* | "undo "*)
	verb=$1; shift
	set -- "$verb" --url "$ADMIN_URL" "$@" ;;
"envoy "* | "policies "* | "clients "* | "usage "* | "cluster drain" | "cluster undrain" | "cluster remove")
	noun=$1 verb=$2; shift 2
	set -- "$noun" "$verb" --url "$ADMIN_URL" "$@"
esac
exec '%s' "$@"`, harness.Binary(t)),
	} {
		if err := os.WriteFile(filepath.Join(bin, name), []byte("#!/bin/sh\n"+script+"\n"), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	return r
}

// addCheckout gives the folder what make cluster needs, for nodes on the runner's address.
func (r *runner) addCheckout(t *testing.T) {
	t.Helper()
	root, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	script := fmt.Sprintf(`mkdir bin scripts
ln -s '%s' bin/rlserver
sed 's/127\.0\.0\.1/%s/g' '%[3]s/scripts/cluster' >scripts/cluster
chmod +x scripts/cluster
{ echo build:; grep -A1 -E '^cluster(-down)?:' '%[3]s/Makefile' | grep -v '^--'; } >Makefile`,
		harness.Binary(t), r.address, root)
	if output := r.run(t, script); output != "" {
		t.Fatal(output)
	}
	t.Cleanup(func() { r.run(t, "scripts/cluster down") })
}

// killCommand matches a tutorial step that stops a server, such as "kill %1; wait %1".
var killCommand = regexp.MustCompile(`^kill (-9 )?%(\d); wait %(\d)$`)

func (r *runner) runStep(t *testing.T, page string, s step) {
	t.Helper()
	withAddress := func(text string) string { return strings.ReplaceAll(text, "127.0.0.1", r.address) }
	if s.file != "" {
		text := withAddress(strings.Join(s.want, "\n") + "\n")
		if err := os.WriteFile(filepath.Join(r.folder, s.file), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return
	}
	command := withAddress(s.command)
	if words, ok := strings.CutSuffix(command, " &"); ok {
		r.background(t, strings.Fields(strings.ReplaceAll(words, "\\\n", " ")))
		return
	}
	for _, p := range r.starting {
		p.ExpectLog(t, "ready")
	}
	r.starting = nil
	if signal := killCommand.FindStringSubmatch(command); signal != nil && signal[2] == signal[3] {
		r.kill(t, signal[1] != "", signal[2])
		return
	}
	if command == killFirstNode {
		r.killFirstNode(t, s)
		return
	}
	want := s.pattern()
	for deadline := time.Now().Add(servertest.Timeout); ; {
		got := r.run(t, command)
		if want.MatchString(got) {
			return
		}
		if !isReadOnly(command) || time.Now().After(deadline) {
			t.Errorf("%s:%d: $ %s\n%s\nwant\n%s", page, s.line, s.command, got, strings.Join(s.want, "\n"))
			return
		}
	}
}

const killFirstNode = "scripts/cluster kill 1"

// killFirstNode runs that step on the nodes of make cluster. It waits for what happens while a reader types, and
// runs the command that the step prints.
func (r *runner) killFirstNode(t *testing.T, s step) {
	t.Helper()
	node := func(port string) *harness.Node { return harness.OtherNode(t, r.address+":"+port) }
	all := []*harness.Node{node("7379"), node("7380"), node("7381")}
	harness.WaitReplicated(t, servertest.Timeout, all...)
	output := r.run(t, killFirstNode)
	if !s.pattern().MatchString(output) {
		t.Fatal(output)
	}
	for _, n := range all[1:] {
		servertest.Eventually(t, "the takeover", func() bool { return !strings.Contains(n.Do(t, "CLUSTER SLOTS"), ":7379") })
	}
	_, command, _ := strings.Cut(strings.ReplaceAll(output, "127.0.0.1", r.address), ": ")
	if status := r.run(t, command); !strings.Contains(status, "node1 is down") {
		t.Errorf("%s%s", command, status)
	}
}

// isReadOnly reports whether a command is read-only, so that it can be repeated until its
// output matches the page.
func isReadOnly(command string) bool {
	return strings.Contains(command, "RL.CLUSTER.STATUS") || strings.Contains(command, "RL.NODE.LIST")
}

// run runs a shell command and returns its combined standard output and error.
func (r *runner) run(t *testing.T, command string) string {
	t.Helper()
	admin := r.address + ":8379"
	if r.node != nil {
		admin = r.node.AdminAddr
		command = strings.ReplaceAll(command, "-p 7379", "-h "+strings.Replace(r.node.Addr, ":", " -p ", 1))
	}
	var out bytes.Buffer
	cmd := harness.ServerCommand(t)
	cmd.Path, cmd.Args, cmd.Dir = "/bin/sh", []string{"sh", "-c", command}, r.folder
	cmd.Env = append(cmd.Env, "PATH="+r.path, "ADMIN_URL=http://"+admin, "MAKEFLAGS=--no-print-directory")
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = &out, &out, time.Second
	p := servertest.Start(t, cmd)
	_ = p.Wait(t) // only the output is compared
	lines := strings.Split(strings.TrimRight(out.String(), "\n"), "\n")
	for i, line := range lines {
		lines[i] = strings.TrimRight(strings.ReplaceAll(line, r.address, "127.0.0.1"), " \r")
	}
	return strings.TrimPrefix(strings.Join(lines, "\n")+"\n", "\n")
}

// background starts rlserver or Caddy as a background job, on the runner's loopback address.
func (r *runner) background(t *testing.T, words []string) {
	t.Helper()
	args := slices.DeleteFunc(words[1:], func(word string) bool { return strings.HasPrefix(word, "2>") })
	switch words[0] {
	case "rlserver", "bin/rlserver":
		own := []string{"--addr", r.address + ":7379", "--admin-addr", r.address + ":8379"}
		cmd := harness.ServerCommand(t, slices.Concat(own, args, []string{"--log-format", "json"})...)
		cmd.Env = append(cmd.Env, r.env...)
		r.starting = append(r.starting, r.startJob(t, cmd))
	case "caddy":
		cmd := exec.Command("caddy", args...)
		cmd.Env = []string{"HOME=" + r.folder}
		r.startJob(t, cmd).ExpectLog(t, "serving initial configuration")
	default:
		t.Fatalf("%q runs neither rlserver nor Caddy", words)
	}
}

func (r *runner) startJob(t *testing.T, cmd *exec.Cmd) *harness.Server {
	t.Helper()
	p := &harness.Server{Log: harness.NewServerLog()}
	cmd.Dir = r.folder
	cmd.Stderr = p.Log
	p.Process = servertest.Start(t, cmd)
	number := 1
	for other := range r.jobs {
		number = max(number, other+1)
	}
	r.jobs[number] = p
	return p
}

func (r *runner) kill(t *testing.T, hard bool, job string) {
	t.Helper()
	number, err := strconv.Atoi(job)
	p := r.jobs[number]
	if err != nil || p == nil {
		t.Fatalf("no job has the number %s", job)
	}
	signal := syscall.SIGTERM
	if hard {
		signal = syscall.SIGKILL
	}
	p.Signal(t, signal)
	if err := p.Wait(t); err != nil && !hard {
		t.Errorf("job %d: %v\n%s", number, err, p.Log)
	}
	delete(r.jobs, number)
}
