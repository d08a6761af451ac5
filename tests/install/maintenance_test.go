package install

import (
	"fmt"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

func (s *site) installChange(t *testing.T) {
	t.Helper()
	if got := s.run(t, block(t, maintenancePage, "proxy/install")); strings.Contains(got, "restart") {
		t.Errorf("the change needs no restart, but the scripts print %s", got)
	}
}

// changeSecrets takes the three rounds for the named files of the operator.
func (s *site) changeSecrets(t *testing.T, names ...string) {
	t.Helper()
	for round, edit := range []string{
		`echo "also-accept $(openssl rand -hex 32)" >>$file`,
		`{ read old; read _ new; } <$file; printf '%s\nalso-accept %s\n' $new $old >$file`,
		`sed -i 2d $file`,
	} {
		for _, name := range names {
			s.run(t, "file=production/operator/"+name+".secret\n"+edit)
		}
		s.run(t, block(t, maintenancePage, "--out production\n"))
		s.installChange(t)
		s.expectLimit(t, fmt.Sprintf("round%d-", round))
	}
	s.awaitHealthy(t, 3)
}

// leaveEnvoyBehind changes the proxy's password without the restart that Envoy needs.
func (s *site) leaveEnvoyBehind(t *testing.T) {
	t.Helper()
	s.run(t, `sed -i 's/^/a-new-password\nalso-accept /' production/operator/proxy.secret; rlserver init --out production`)
	s.run(t, block(t, maintenancePage, "proxy/install"))
	s.expectLimit(t, "behind")
	s.await(t, "status names Envoy", "rlserver status --json | grep -F 'than the first: "+proxyHost+" on --grpc-addr'")
}

// maintain follows the rest of the page "Maintain a deployment".
func (s *site) maintain(t *testing.T) {
	t.Helper()
	s.run(t, block(t, maintenancePage, "--renew"))
	s.installChange(t)
	s.await(t, "the node shows its new certificate",
		"openssl s_client -connect 10.0.0.6:9379 </dev/null | openssl x509 | cmp - production/10.0.0.6/server.crt")

	s.add(t, 8)
	s.run(t, block(t, maintenancePage, "dpkg -i"))
	s.installChange(t)
	s.awaitHealthy(t, 4)
	s.expectLimit(t, "four")

	s.run(t, block(t, maintenancePage, "--remove"))
	s.installChange(t)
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

// grow begins with one node without a proxy. It adds a name without the package and an IPv6 address,
// and then proxies that serve HTTPS.
func (s *site) grow(t *testing.T) {
	t.Helper()
	install := func(host, folder string) {
		s.runOn(t, host, "cd "+s.dir+"; dpkg -i dist/*.deb; sh production/"+folder+"/install")
	}
	s.run(t, "rlserver init --out production node5.example")
	install("10.0.0.5", "node5.example")
	s.awaitHealthy(t, 1)
	s.run(t, `echo 'policies: [{name: thrice, limit: 3, window: 1d}]' | rlserver policies apply -`)
	s.expect(t, "redis-cli -h node5.example -p 7379 --tls --cacert $RLSERVER_CLI_CA --user app --pass $(cat production/operator/app.secret) "+
		"--csv RL.CHECK "+operatorHost+" COST 3 | cut -d, -f1-3", "1,3,0")

	cert := servertest.NewAuthority(t, "site").Files(t)
	s.run(t, "rlserver init --out production --proxy envoy --app localhost:9000 --site-cert "+cert.Cert+" --site-key "+cert.Key+" node6.example fd00::7")
	s.runOn(t, "10.0.0.6", "cd "+absolute(t, root)+"\n"+block(t, "docs/reference/deployment.md", "useradd")+
		"sh "+s.dir+"/production/node6.example/install")
	install("10.0.0.7", "fd00__7")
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
