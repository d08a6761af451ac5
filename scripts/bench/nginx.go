package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// nginxPeers has the application, and the proxies that do not ask rlserver. All proxies take the
// visitor's address from a header, and keep their connections to the application.
const nginxPeers = `access_log off;
    client_body_temp_path temp; proxy_temp_path temp;
    fastcgi_temp_path temp; uwsgi_temp_path temp; scgi_temp_path temp;
    keepalive_requests 1000000000;
    keepalive_timeout 1h;
    set_real_ip_from 127.0.0.1;
    proxy_http_version 1.1;
    proxy_set_header Connection "";
    limit_req_zone $binary_remote_addr zone=visitors:256m rate=1r/m;
    upstream application { server %[1]s; keepalive 64; }
    server { listen %[1]s; return 200 "ok"; }
    server { listen %[2]s; location / { proxy_pass http://application; } }
    server { listen %[3]s; location / { limit_req zone=visitors burst=100 nodelay; proxy_pass http://application; } }`

// nginxAddrs holds the addresses of the suite nginx.
type nginxAddrs struct{ application, unlimited, limitReq, forwardAuth, rlserver string }

// nginxConfig returns the example's configuration with nginxPeers. One server stands for all three nodes, and no
// request passes while it is unavailable.
func nginxConfig(root string, a nginxAddrs) (string, error) {
	path := filepath.Join(root, "examples", "proxies", "nginx", "nginx.conf")
	example, err := os.ReadFile(path)
	if err != nil {
		return "", err
	}
	text := string(example)
	for old, replacement := range map[string]string{
		"events {}":                             "daemon off; master_process off; pid nginx.pid; events {}",
		"access_log /var/log/nginx/access.log;": fmt.Sprintf(nginxPeers, a.application, a.unlimited, a.limitReq),
		"127.0.0.1:8080":                        a.forwardAuth,
		"127.0.0.1:9379":                        a.rlserver,
		"127.0.0.1:9380":                        a.rlserver,
		"127.0.0.1:9381":                        a.rlserver,
		"127.0.0.1:9000":                        "application",
		"default close;":                        `default "";`,
		"unavailable.\n            return 204;": "\nreturn 500;",
	} {
		if !strings.Contains(text, old) {
			return "", fmt.Errorf("%s does not contain %q", path, old)
		}
		text = strings.ReplaceAll(text, old, replacement)
	}
	return text, nil
}

// nginx measures what the visitors of a proxy see with forward-auth, with limit_req and without a limit.
func (b *bench) nginx(ctx context.Context, _ []row) (string, error) {
	version, err := command(ctx, "nginx", "-v").CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%w; install nginx, or name the other suites", err)
	}
	servers, a, err := b.startNginx(ctx)
	if err != nil {
		return "", err
	}
	var targets []*target
	addrs := map[*target]string{}
	for _, proxy := range []struct {
		label, addr string
		servers     []*process
	}{
		{"without a limit", a.unlimited, servers[:1]},
		{"limit_req", a.limitReq, servers[:1]},
		{"forward-auth", a.forwardAuth, servers},
	} {
		t := &target{row: row{software: nginx, label: proxy.label}, servers: proxy.servers, load: load{pipeline: 1}}
		targets = append(targets, t)
		addrs[t] = proxy.addr
	}
	err = b.alternate(ctx, targets, func(ctx context.Context, t *target) (sample, error) {
		return b.visit(ctx, t, addrs[t])
	})
	if err != nil {
		return "", err
	}
	return strings.TrimSpace(string(version)) + ". " + b.keysLine("possible") +
		results("proxy", targets, over(targets, nginx, "limit_req"),
			medianOf("p99, ms", sample.p99)), nil
}

// startNginx returns nginx, and rlserver with one policy.
func (b *bench) startNginx(ctx context.Context) (servers []*process, a nginxAddrs, err error) {
	for _, addr := range []*string{&a.application, &a.unlimited, &a.limitReq, &a.forwardAuth, &a.rlserver} {
		if *addr, err = b.spareAddr(); err != nil {
			return nil, a, err
		}
	}
	ours, err := b.startRow(ctx, check().withFlags("--http-addr", a.rlserver))
	if err != nil {
		return nil, a, err
	}
	config, err := nginxConfig(b.root, a)
	if err != nil {
		return nil, a, err
	}
	path := filepath.Join(b.dir, "nginx.conf")
	if err := os.WriteFile(path, []byte(config), 0o600); err != nil {
		return nil, a, err
	}
	proxy, err := launch(ctx, b.dir, "nginx", func(home, _, _ string) []string {
		return []string{"-p", home, "-c", path, "-e", "stderr"}
	})
	if err != nil {
		return nil, a, err
	}
	b.running = append(b.running, proxy)
	return []*process{proxy, ours.servers[0]}, a, proxy.waitForListener(ctx, a.forwardAuth)
}

// visit takes a turn with requests to the proxy at addr.
func (b *bench) visit(ctx context.Context, t *target, addr string) (sample, error) {
	ctx, disconnect := context.WithCancel(ctx)
	defer disconnect()
	callers, err := dialHTTP(visitorRequest)(ctx, &proxyServer{httpAddr: addr})
	if err != nil {
		return sample{}, err
	}
	latencies := make([][]float64, len(callers))
	for i, call := range callers {
		callers[i] = func(client int) error {
			began := time.Now()
			err := call(client)
			latencies[i] = append(latencies[i], time.Since(began).Seconds())
			return err
		}
	}
	s, err := t.measureWork(ctx, tailTime, func() (int, error) {
		calls, err := b.callFor(ctx, 2*turnTime, callers)
		return int(calls), err
	})
	s.latency = latencyOf(slices.Concat(latencies...))
	return s, err
}

// visitorRequest formats a visitor's request. The client's address is only text in a header.
func visitorRequest(b []byte, client int) []byte {
	return fmt.Appendf(b, "GET /orders?page=2 HTTP/1.1\r\nHost: bench\r\nX-Real-IP: 10.%d.%d.%d\r\n\r\n",
		byte(client>>16), byte(client>>8), byte(client))
}
