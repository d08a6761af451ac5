package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// software is a kind of program. Its value begins the names of its rows.
type software string

const (
	rlserver  software = "rlserver"
	baseline  software = "baseline" // the rlserver program of --baseline
	redis     software = "Redis"
	valkey    software = "Valkey"
	nginx     software = "nginx"
	envoy     software = "Envoy"
	goaccess  software = "GoAccess"
	twemproxy software = "twemproxy"
	ratelimit software = "envoyproxy/ratelimit"

	expressRateLimit software = "express-rate-limit"
	slowapi          software = "slowapi"
)

// bench holds the settings and the running servers of one program run.
type bench struct {
	options
	machine  string
	root     string              // root directory of the Go module
	dir      string              // temporary directory for all files of the run
	keys     int                 // number of keys in the current suite
	versions map[software]string // of the other programs, once they are found
	running  []*process
	spares   int // ports that spareAddr has tried
	progress io.Writer
}

func (b *bench) logf(format string, args ...any) { fmt.Fprintf(b.progress, format+"\n", args...) }

// build compiles rlserver, unless --rlserver names a program.
func (b *bench) build(ctx context.Context) error {
	if b.programs[rlserver] != "" {
		return b.locate(rlserver)
	}
	b.logf("building rlserver")
	b.programs[rlserver] = filepath.Join(b.dir, "rlserver")
	_, err := output(ctx, b.root, "go", "build", "-o", b.programs[rlserver], "./cmd/rlserver")
	return err
}

// find locates the program of s and checks that it is suitable.
func (b *bench) find(ctx context.Context, s software) error {
	if s == rlserver || s == nginx || b.versions[s] != "" {
		return nil
	}
	if s == twemproxy || s == ratelimit {
		return b.findProxy(ctx, s)
	}
	if s == expressRateLimit || s == slowapi {
		return b.findStore(ctx, s)
	}
	err := b.locate(s)
	if s == baseline {
		return err
	}
	if s == goaccess {
		if err != nil {
			return fmt.Errorf("%w\nInstall the package goaccess, or pass --goaccess PROGRAM", err)
		}
		return b.checkGoAccess(ctx)
	}
	if err == nil {
		err = b.checkPeer(ctx, s)
	}
	if err != nil {
		return fmt.Errorf("%w\nThe benchmark needs Redis 8.8 or later, and Valkey. conda-forge has both; install this one with\n"+
			"    micromamba create -p DIR -c conda-forge %[2]s-server\n"+
			"and pass --%[2]s DIR/bin/%[2]s-server, or leave out its rows with --rows", err, strings.ToLower(string(s)))
	}
	return nil
}

// locate makes the path of a program absolute, because servers run in their own directories.
func (b *bench) locate(s software) error {
	path, err := exec.LookPath(b.programs[s])
	if err == nil {
		b.programs[s], err = filepath.Abs(path)
	}
	return err
}

// peerVersion returns the version of Redis or Valkey. It checks the product's name too, because
// Valkey installs a link named redis-server.
func (b *bench) peerVersion(ctx context.Context, s software) (string, error) {
	text, err := output(ctx, "", b.programs[s], "--version")
	if err != nil {
		return "", err
	}
	match := regexp.MustCompile(`^` + string(s) + ` server v=(\S+)`).FindStringSubmatch(text)
	if match == nil {
		return "", fmt.Errorf("%s is not %s: its version is %q", b.programs[s], s, strings.TrimSpace(text))
	}
	return match[1], nil
}

// checkPeer records the version of Redis or Valkey. Redis must have INCREX.
func (b *bench) checkPeer(ctx context.Context, s software) error {
	version, err := b.peerVersion(ctx, s)
	if err != nil {
		return err
	}
	if s == redis {
		p, err := b.start(ctx, redis)
		if err != nil {
			return err
		}
		defer p.stop()
		if _, err = query(ctx, p.addr, "INCREX", "key"); errors.Is(err, errReply) {
			return fmt.Errorf("%s is Redis %s, which has no INCREX", b.programs[s], version)
		} else if err != nil {
			return err
		}
	}
	b.setVersion(s, version)
	return nil
}

func (b *bench) setVersion(s software, version string) {
	if b.versions == nil {
		b.versions = map[software]string{}
	}
	b.versions[s] = version
}

// anyAddr stands for an address in the flags of a server.
const anyAddr = "ADDR"

// start starts rlserver with its defaults, or Redis or Valkey without persistence. flags override
// these settings, and a free address replaces each anyAddr among them. The server runs until stop or stopAll is called.
func (b *bench) start(ctx context.Context, s software, flags ...string) (*process, error) {
	adminAddr, err := b.spareAddr()
	if err != nil {
		return nil, err
	}
	flags = slices.Clone(flags)
	for i := slices.Index(flags, anyAddr); i >= 0; i = slices.Index(flags, anyAddr) {
		if flags[i], err = b.spareAddr(); err != nil {
			return nil, err
		}
	}
	p, err := start(ctx, b.dir, b.programs[s], func(home, host, port string) []string {
		own := []string{"--addr", host + ":" + port, "--admin-addr", adminAddr, "--dir", filepath.Join(home, "data")}
		if s == rlserver {
			return slices.Concat(own, flags, b.flags)
		}
		if s == baseline {
			return slices.Concat(own, flags)
		}
		return append([]string{"--bind", host, "--port", port, "--save", "", "--appendonly", "no"}, flags...)
	})
	if err != nil {
		return nil, err
	}
	p.adminURL = "http://" + adminAddr
	p.flags = flags
	b.running = append(b.running, p)
	return p, nil
}

// stopAll kills all servers that this run has started.
func (b *bench) stopAll() {
	for _, p := range b.running {
		p.stop()
	}
	b.running = nil
}
