package main

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// findProxy locates twemproxy or ratelimit, and the Redis behind it.
func (b *bench) findProxy(ctx context.Context, s software) error {
	if s == ratelimit && b.programs[s] == "" {
		return nil // its row is left out
	}
	err := b.locate(s)
	if err != nil && s == twemproxy {
		return fmt.Errorf("%w\nInstall the package nutcracker, or pass --twemproxy PROGRAM", err)
	}
	if err != nil {
		return err
	}
	if err := b.findStore(ctx, s); err != nil {
		return err
	}
	if s == twemproxy { // ratelimit does not tell its version
		text, err := command(ctx, b.programs[s], "--version").CombinedOutput()
		match := regexp.MustCompile(`nutcracker-(\S+)`).FindSubmatch(text)
		if err != nil || match == nil {
			return fmt.Errorf("%s is not twemproxy: its version is %q", b.programs[s], text)
		}
		b.setVersion(s, string(match[1])+" "+b.versions[s])
	}
	return nil
}

// findStore locates the Redis behind s, which may have any version.
func (b *bench) findStore(ctx context.Context, s software) error {
	if err := b.locate(redis); err != nil {
		return fmt.Errorf("%w\n%s needs Redis. Install the package redis-server, or pass --redis PROGRAM", err, s)
	}
	version, err := b.peerVersion(ctx, redis)
	if err == nil {
		b.setVersion(s, "with Redis "+version)
	}
	return err
}

// startProxied starts the Redis servers of d, and twemproxy or ratelimit in front of them.
func (b *bench) startProxied(ctx context.Context, d *deployment) error {
	startProxy, flags := b.startRatelimit, []string(nil)
	if d.software == twemproxy {
		startProxy, flags = b.startTwemproxy, appendOnly()
	}
	for range d.stack.nodes {
		p, err := b.start(ctx, redis, flags...)
		if err != nil {
			return err
		}
		d.nodes = append(d.nodes, p)
	}
	addr, err := b.spareAddr()
	if err != nil {
		return err
	}
	proxy, err := startProxy(ctx, addr, d.nodes)
	if err != nil {
		return err
	}
	b.running = append(b.running, proxy)
	d.gateways, d.addrs = []*process{proxy}, []string{addr}
	return proxy.waitForListener(ctx, addr)
}

func (b *bench) startTwemproxy(ctx context.Context, addr string, servers []*process) (*process, error) {
	var config strings.Builder
	fmt.Fprintf(&config, "bench:\n  listen: %s\n  redis: true\n  hash: murmur\n  distribution: ketama\n  servers:\n", addr)
	for _, p := range servers {
		fmt.Fprintf(&config, "    - %s:1\n", p.addr)
	}
	file := filepath.Join(b.dir, "twemproxy.yml")
	if err := os.WriteFile(file, []byte(config.String()), 0o600); err != nil {
		return nil, err
	}
	return launch(ctx, b.dir, b.programs[twemproxy], func(home, host, port string) []string {
		return []string{
			"--conf-file", file, "--stats-addr", host, "--stats-port", port,
			"--output", filepath.Join(home, "log"), "--pid-file", filepath.Join(home, "pid"),
		}
	})
}

// startRatelimit starts ratelimit with its defaults, except that it sends no statistics and listens only on
// the loopback address. It reads its settings from the environment, so it inherits none.
func (b *bench) startRatelimit(ctx context.Context, addr string, servers []*process) (*process, error) {
	root := filepath.Join(b.dir, "ratelimit")
	if err := os.MkdirAll(filepath.Join(root, "config"), 0o700); err != nil {
		return nil, err
	}
	for name, domain := range map[string]string{"bench.yaml": ruleDomain, "shop.yaml": visitorDomain} {
		if err := os.WriteFile(filepath.Join(root, "config", name), []byte(domain), 0o600); err != nil {
			return nil, err
		}
	}
	_, grpcPort, _ := net.SplitHostPort(addr)
	p, err := launch(ctx, b.dir, "env", func(_, host, _ string) []string {
		return []string{
			"-i", "GRPC_HOST=" + host, "GRPC_PORT=" + grpcPort,
			"HOST=" + host, "PORT=0", "DEBUG_HOST=" + host, "DEBUG_PORT=0",
			"USE_STATSD=false", "DISABLE_STATS=true",
			"REDIS_SOCKET_TYPE=tcp", "REDIS_URL=" + servers[0].addr,
			"RUNTIME_ROOT=" + root, "RUNTIME_WATCH_ROOT=false",
			b.programs[ratelimit],
		}
	})
	if err == nil {
		p.name = string(ratelimit)
	}
	return p, err
}
