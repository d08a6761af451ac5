package install

import (
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

const deployCommand = "sh production/operator/deploy"

// underTraffic runs a job while a visitor asks for new and for used buckets. The policy of useUpBuckets denies every
// request that its owner does not decide. So only the first must pass, and the second must never pass.
func (s *site) underTraffic(t *testing.T, name string, job func()) {
	t.Helper()
	s.run(t, fmt.Sprintf(`rm -f enough ended; (
		for ((i = 0; ; i++)); do
			curl -s -m 10 --rate 100/s -w '%%{http_code} %%{url}\n' -o /dev/null "http://%[1]s:8080/%[2]s-$i-[1-10]" \
				-o /dev/null "http://%[1]s:8080/used[1-30]" || true
			[ ! -e enough ] || break
		done; touch ended) &>traffic &`, proxyHost, name))
	begun := time.Now()
	job()
	s.await(t, "the visitor has stopped", "touch enough; test -e ended")
	t.Logf("%s: %s requests in %s", name, s.run(t, "wc -l <traffic"), time.Since(begun).Round(time.Second))
	s.expect(t, "grep -vE '^200 .*/"+name+"-|^429 .*/used' traffic || true", "")
	s.expectLimit(t, "after-"+name)
}

// expectStop runs commands that must fail with a message.
func (s *site) expectStop(t *testing.T, script string, want ...string) {
	t.Helper()
	got := s.try(t, script)
	for _, text := range want {
		if got.Exit == 0 || !strings.Contains(got.Stderr, text) {
			t.Fatalf("%s: got %+v, want a failure with %q", script, got, text)
		}
	}
}

// changeSecrets also checks that no machine keeps an old value, and that no service restarts.
func (s *site) changeSecrets(t *testing.T, names string) {
	t.Helper()
	const processes = "for n in 5 6 7; do ssh 10.0.0.$n 'cat /run/rlserver*.main'; done"
	before := s.run(t, "for name in "+strings.ReplaceAll(names, ",", " ")+`; do
			value=$(cat production/operator/$name.secret)
			echo $value; printf %s $value | sha256sum | cut -c-64
		done >old; `+processes)
	for _, flag := range []string{"--change ", "--drop-old "} {
		s.run(t, strings.ReplaceAll(block(t, maintenancePage, flag), flag+"proxy", flag+names))
	}
	s.expect(t, processes, before)
	s.expect(t, "for n in 5 6 7; do ssh 10.0.0.$n grep -rlFf $PWD/old /etc/rlserver /run/home || true; done", "")
	s.await(t, "status has nothing to say", "rlserver status --json | jq -e '.findings == []'")
}

// leaveEnvoyBehind changes the proxy's password without the restart that Envoy needs.
func (s *site) leaveEnvoyBehind(t *testing.T) {
	t.Helper()
	if got := s.run(t, block(t, maintenancePage, "--change")); !strings.Contains(got, "Restart Envoy on each") {
		t.Errorf("the script prints %s", got)
	}
	s.expectLimit(t, "behind")
	s.await(t, "status names Envoy", "rlserver status --json | grep -F 'than the first: "+proxyHost+" on --grpc-addr'")
}

// stopSooner shortens the nodes' delay at a stop. maintainRarely restarts a node with the real one.
func (s *site) stopSooner(t *testing.T, hosts ...string) {
	t.Helper()
	for _, host := range hosts {
		s.runOn(t, host, "sed -e 's|/local/|/|' -e '/^ExecStart/s/$/ --shutdown-delay 1s/' "+
			absolute(t, root+"/deploy/systemd/rlserver.service")+" >/etc/systemd/system/rlserver.service")
	}
}

// maintain changes the secrets, renews the certificates, upgrades the package and replaces a machine, as the manual says.
func (s *site) maintain(t *testing.T) {
	t.Helper()
	s.stopSooner(t, "10.0.0.5", "10.0.0.6", "10.0.0.7")
	s.deploy(t, "nginx")
	s.useUpBuckets(t)
	s.underTraffic(t, "secrets", func() { s.changeSecrets(t, "cluster,gateway,admin,proxy,app,monitor,backup") })
	s.underTraffic(t, "renewal", func() {
		s.run(t, "rlserver init --out production --renew\n"+deployCommand)
		s.await(t, "the node shows its new certificate",
			"openssl s_client -connect 10.0.0.6:9379 </dev/null | openssl x509 | cmp - production/10.0.0.6/server.crt")
	})

	run(t, root, "make", "dist", "PGO=off", "VERSION=99.0.0", "DIST="+s.dir+"/next", "TARGETS=linux/"+runtime.GOARCH, "FORMATS=deb")
	s.run(t, "rm dist/rlserver_*; cp next/* dist")
	s.underTraffic(t, "upgrade", func() { s.run(t, block(t, upgradePage, "--out production\n")) })
	s.await(t, "the nodes and the gateway are upgraded", `rlserver status --json | jq -e '[.nodes[].figures.version] == [range(4) | "99.0.0"]'`)

	s.add(t, 8)
	s.lose(t, "10.0.0.7")
	s.expectStop(t, deployCommand, "as root on 10.0.0.7", "Nothing was changed")
	s.underTraffic(t, "replacement", func() { s.run(t, block(t, maintenancePage, "--remove 10.0.0.7")) })
	s.awaitHealthy(t, 3)
}

// lose destroys a machine, and waits until the other nodes have its slots.
func (s *site) lose(t *testing.T, host string) {
	t.Helper()
	s.crash(t, host)
	s.destroy(t, host)
	s.await(t, "the other nodes serve all slots", `{ rlserver status --json || true; } |
		jq -e '[.nodes[] | select(.serves and .name != "`+host+`") | .slots] | add == 16384'`)
	s.expect(t, ask("used"), "429")
}

// maintainRarely changes a setting, replaces a dead machine at its old address, and goes on without another one.
func (s *site) maintainRarely(t *testing.T) {
	t.Helper()
	s.deploy(t, "nginx")
	s.useUpBuckets(t)
	const outdated = "ssh 10.0.0.6 'systemctl show -p MainPID rlserver | cmp -s - /run/rlserver.outdated' && echo yes || echo no"
	s.run(t, "sed -i s/1gb/2gb/ production/10.0.0.6/rlserver.conf; ssh 10.0.0.6 sh $PWD/production/10.0.0.6/install")
	s.expect(t, outdated, "yes")
	s.underTraffic(t, "setting", func() { s.run(t, deployCommand) })
	s.expect(t, outdated, "no")
	s.run(t, "sed -i s/2gb/1gb/ production/10.0.0.6/rlserver.conf; "+deployCommand)

	replace := block(t, maintenancePage, "--remove 10.0.0.7")
	s.lose(t, "10.0.0.7")
	s.add(t, 7)
	s.expectStop(t, block(t, productionPage, "operator/deploy"), "has exited", "cluster remove 10.0.0.7", "Stopped at the node 10.0.0.7")
	s.underTraffic(t, "address", func() { s.run(t, strings.ReplaceAll(replace, "rlserver init", ": ")) })
	s.awaitHealthy(t, 3)

	s.lose(t, "10.0.0.7")
	s.underTraffic(t, "removal", func() { s.run(t, strings.ReplaceAll(replace, " 10.0.0.8", "")) })
	s.awaitHealthy(t, 2)
}

// addAndRemove follows the rest of the page.
func (s *site) addAndRemove(t *testing.T) {
	t.Helper()
	s.add(t, 9)
	s.stopSooner(t, "10.0.0.9")
	s.run(t, block(t, maintenancePage, "production 10.0.0.9"))
	s.awaitHealthy(t, 4)
	s.expectLimit(t, "four")

	// A new machine with a member's name must not look installed.
	s.add(t, 8)
	s.expectStop(t, `ssh 10.0.0.8 "dpkg -i $PWD/dist/*.deb; cp -r $PWD/production/10.0.0.9 /run/twin
		sed -i '/^peers/!s/10.0.0.9:/10.0.0.8:/' /run/twin/rlserver.conf; sh /run/twin/install"`, "the service rlserver has exited")

	s.run(t, block(t, maintenancePage, "--remove 10.0.0.9"))
	s.run(t, block(t, maintenancePage, "cluster drain"))
	s.awaitHealthy(t, 3)
	s.expectLimit(t, "three")

	if got := s.runOn(t, "10.0.0.6", "systemctl start rlserver-backup"); !strings.Contains(got, "1 policy") {
		t.Errorf("the backup prints %q", got)
	}
}

// checkRefusals makes the mistakes with which a script would split the cluster, or switch off a login.
func (s *site) checkRefusals(t *testing.T) {
	t.Helper()
	s.run(t, "rlserver init --out staging 10.0.0.6")
	for _, c := range []struct{ prepare, folder, want string }{
		{"true", "production/10.0.0.7", "another node or cluster"},
		{"true", "staging/10.0.0.6", "another node or cluster"},
		{"echo '# changed' >>/etc/rlserver/cluster.secret", "production/10.0.0.6", "cluster.secret was changed on this machine"},
		{"echo 'include /etc/rlserver/server.conf;' >/etc/nginx/conf.d/login.conf", "production/proxy", "Correct nginx's configuration"},
		{"echo 'auth_request /login;' >/etc/nginx/conf.d/login.conf", "production/proxy", "auth_request /login"},
		{"echo 'server { satisfy any; }' >/etc/nginx/conf.d/login.conf", "production/proxy", "satisfy any"},
	} {
		const digests = "find /etc/rlserver /etc/nginx/conf.d ! -type d | sort | xargs sha256sum"
		before := s.runOn(t, "10.0.0.6", c.prepare+"\n"+digests)
		got := s.tryOn(t, "10.0.0.6", "sh "+s.dir+"/"+c.folder+"/install")
		if got.Exit != 1 || !strings.Contains(got.Stderr, c.want) || s.runOn(t, "10.0.0.6", digests) != before {
			t.Errorf("%+v: got %+v, want a refusal that changes nothing", c, got)
		}
	}
	s.runOn(t, "10.0.0.6", "sh "+s.dir+"/production/proxy/install --other-site")
}

// grow begins with one node without a proxy, and a login with sudo. It adds a name without the package and an IPv6 address,
// and then proxies that serve HTTPS.
func (s *site) grow(t *testing.T) {
	t.Helper()
	s.stopSooner(t, "10.0.0.5")
	s.run(t, "rlserver init --out production --ssh-user debian node5.example; "+deployCommand+" dist/*.deb")
	s.awaitHealthy(t, 1)
	s.run(t, `echo 'policies: [{name: thrice, limit: 3, window: 1d}]' | rlserver policies apply -`)
	s.expect(t, "redis-cli -h node5.example -p 7379 --tls --cacert $RLSERVER_CLI_CA --user app --pass $(cat production/operator/app.secret) "+
		"--csv RL.CHECK "+operatorHost+" COST 3 | cut -d, -f1-3", "1,3,0")

	cert := servertest.NewAuthority(t, "site").Files(t)
	s.run(t, "rlserver init --out production --proxy envoy --app localhost:9000 --site-cert "+cert.Cert+" --site-key "+cert.Key+" node6.example fd00::7")
	s.runOn(t, "10.0.0.6", "cd "+absolute(t, root)+"\n"+block(t, "docs/reference/deployment.md", "useradd")+
		"sh "+s.dir+"/production/node6.example/install")
	s.runOn(t, "10.0.0.7", "dpkg -i "+s.dir+"/dist/*.deb")
	s.expectStop(t, deployCommand, "--proxy-hosts")
	s.run(t, "rlserver init --out production --proxy-hosts node5.example,fd00::7")
	s.runOn(t, "10.0.0.7", "cp -r "+s.dir+"/production/fd00__7 .")
	s.expect(t, deployCommand+" 2>&1 | grep Warning", "Warning: /run/home/fd00__7 on fd00::7 is a copy with secrets. Delete it.")
	s.runOn(t, "10.0.0.7", "test -e /etc/rlserver/proxy/envoy.yaml")
	s.awaitHealthy(t, 3)
	for i, proxy := range []string{"envoy", "traefik"} {
		s.run(t, fmt.Sprintf("rlserver init --out production --proxy %s --listen 0.0.0.0:844%d", proxy, i))
		s.runOn(t, proxyHost, "sh "+s.dir+"/production/proxy/install")
		s.startProxy(t, proxy)
		request := fmt.Sprintf("curl -s --cacert %s --connect-to ::%s:844%d https://localhost/", cert.CA, proxyHost, i)
		s.await(t, "another visitor reaches the application", "ssh 10.0.0.6 "+request+" | grep hello")
		s.expect(t, request+" -o /dev/null -w '%{http_code}'", "429")
	}
}
