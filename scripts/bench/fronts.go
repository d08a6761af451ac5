package main

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// front is what gets the HTTP requests of a row in the suite setup.
//
// The example for nginx does not cache denials with proxy_cache. A visitor who varies the path could make nginx
// write a file for each path, and these files would hold API keys.
type front string

const (
	noProxy     front = "no proxy" // the load asks forward-auth itself
	nginxAlone  front = "limit_req"
	nginxFront  front = "nginx/nginx.conf" // these three are files in examples/proxies
	filterFront front = "envoy/envoy.yaml"
	authzFront  front = "ext-authz/envoy.yaml"
)

// Each limiter of the suite setup allows an address 100 requests an hour, or as near to that as it can.
const (
	visitorPolicy = "visitors LIMIT 100 WINDOW 1h"
	visitorDomain = `{domain: shop, descriptors: [{key: remote_address, rate_limit: {unit: hour, requests_per_unit: 100}}]}`
	policyDomain  = `{domain: shop, policies: true}`

	limitReqServer = `limit_req_zone $binary_remote_addr zone=visitors:10m rate=2r/m;
		upstream application { server %s; keepalive 64; } proxy_http_version 1.1; proxy_set_header Connection "";
		server { listen %s backlog=4096; location / { limit_req zone=visitors burst=99 nodelay; proxy_pass http://application; } }`
)

// nginxCommon makes nginx keep its connections, and take the visitor's address from a header.
const nginxCommon = `access_log access.log %s; keepalive_requests 1000000000;
	client_body_temp_path temp; proxy_temp_path temp; fastcgi_temp_path temp; uwsgi_temp_path temp; scgi_temp_path temp;
	set_real_ip_from 127.0.0.1; real_ip_header X-Forwarded-For;`

func plainNginx(servers string) string {
	return "events { worker_connections 32768; multi_accept on; } http { " + fmt.Sprintf(nginxCommon, "combined") + servers + " }"
}

// config returns the configuration of a proxy that listens on addr. limiters has the addresses of three nodes, or
// that of envoyproxy/ratelimit. For nginx, the gateway's comes before those of the nodes.
func (f front) config(root, addr, application string, limiters []string) (string, error) {
	switch f {
	case nginxAlone:
		return plainNginx(fmt.Sprintf(limitReqServer, application, addr)), nil
	case nginxFront:
		return f.editExample(root,
			"access_log /var/log/nginx/access.log rlserver;",
			fmt.Sprintf(nginxCommon+"upstream application { server %s; keepalive 64; }", "rlserver", application),
			"127.0.0.1:8080", addr, "127.0.0.1:9000", "application", "default close;", `default "";`,
			"127.0.0.1:9378", limiters[0], "127.0.0.1:9379", limiters[1], "127.0.0.1:9380", limiters[2], "127.0.0.1:9381", limiters[3])
	default:
		return f.editExample(root, f.envoyEdits(addr, application, limiters)...)
	}
}

func (f front) envoyEdits(addr, application string, limiters []string) []string {
	port := func(addr string) string {
		_, number, _ := net.SplitHostPort(addr)
		return "port_value: " + number
	}
	edits := []string{port(":8080"), port(addr), port(":9000"), port(application), "/dev/stdout", "access.log"}
	for i, limiter := range limiters {
		edits = append(edits, port(fmt.Sprint(":", 10379+i)), port(limiter))
	}
	if len(limiters) == 1 { // that service does not overwrite the mark, so the ceiling would apply to all requests
		edits = append(edits, "- {priority: 1,", "#", "- {priority: 2,", "#", "{decision: unchecked}", "{decision: unknown}")
	}
	if f == authzFront { // with so many hops, the first entry counts
		return append(edits, "user: proxy", "user: proxy\n"+strings.Repeat(" ", 30)+`hops: "100"`)
	}
	return append(edits, "#xff_num_trusted_hops", "xff_num_trusted_hops")
}

// editExample returns the example after edits, which are pairs of old and new text.
func (f front) editExample(root string, edits ...string) (string, error) {
	path := filepath.Join(root, "examples", "proxies", string(f))
	example, err := os.ReadFile(path)
	if err != nil {
		return "", err
	}
	for edit := range slices.Chunk(edits, 2) {
		if !strings.Contains(string(example), edit[0]) {
			return "", fmt.Errorf("%s does not contain %q", path, edit[0])
		}
	}
	return strings.NewReplacer(edits...).Replace(string(example)), nil
}

// startFront starts the proxy of d, if it has one, and an application whose CPU time does not count.
func (b *bench) startFront(ctx context.Context, d *deployment) error {
	f := d.stack.front
	if f == "" || f == noProxy {
		return nil
	}
	application, err := b.startConfigured(ctx, nginx, func(addr string) (string, error) {
		return plainNginx("server { listen " + addr + "; access_log off; return 200 ok; }"), nil
	})
	if err != nil {
		return err
	}
	program := nginx
	if d.stack.grpc {
		program = envoy
	}
	limiters := d.addrs
	if f == nginxFront {
		for _, p := range d.nodes {
			limiters = append(limiters, p.flag("--http-addr"))
		}
	}
	proxy, err := b.startConfigured(ctx, program, func(addr string) (string, error) {
		return f.config(b.root, addr, application.addr, limiters)
	})
	if err != nil {
		return err
	}
	d.front, d.addrs = []*process{proxy}, []string{proxy.addr}
	return nil
}

// startConfigured starts nginx or Envoy with one worker. config returns its configuration for a free address.
func (b *bench) startConfigured(ctx context.Context, s software, config func(addr string) (string, error)) (*process, error) {
	addr, err := b.spareAddr()
	if err != nil {
		return nil, err
	}
	text, err := config(addr)
	if err != nil {
		return nil, err
	}
	file := filepath.Join(b.dir, "proxy.yaml") // only Envoy looks at the extension
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		return nil, err
	}
	p, err := launch(ctx, b.dir, b.programs[s], func(home, _, _ string) []string {
		if s == envoy {
			return []string{"-c", file, "--concurrency", "1", "--disable-hot-restart", "--log-level", "warn"}
		}
		return []string{"-p", home, "-c", file, "-e", "stderr", "-g", "daemon off; master_process off; pid nginx.pid;"}
	})
	if err != nil {
		return nil, err
	}
	b.running = append(b.running, p)
	p.addr = addr
	return p, p.waitForListener(ctx, addr)
}

// findFront locates the proxy of a stack, if it has one, and nginx for the application.
func (b *bench) findFront(ctx context.Context, of stack) error {
	if of.front == "" || of.front == noProxy {
		return nil
	}
	for s, flag := range map[software]string{nginx: "-v", envoy: "--version"} {
		if b.versions[s] != "" || s == envoy && !of.grpc {
			continue
		}
		if err := b.locate(s); err != nil {
			return fmt.Errorf("%w\nmake test-deps installs %s", err, s)
		}
		text, err := command(ctx, b.programs[s], flag).CombinedOutput()
		_, version, _ := strings.Cut(string(text), "version:")
		parts := strings.Split(strings.TrimSpace(version), "/")
		if err != nil || len(parts) < 2 {
			return fmt.Errorf("%s is not %s: its version is %q", b.programs[s], s, text)
		}
		b.setVersion(s, parts[1])
	}
	return nil
}
