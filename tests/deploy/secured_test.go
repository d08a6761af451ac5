package deploy_test

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"io"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// secretOf returns a Secret with the given files.
func secretOf(files map[string][]byte) object {
	data := map[string]any{}
	for name, content := range files {
		data[name] = base64.StdEncoding.EncodeToString(content)
	}
	return object{map[string]any{"data": data}}
}

// installSecured starts three nodes and a gateway with testdata/secured.yaml. It returns the settings of a client.
func installSecured(t *testing.T) (k *installation, gateway *container, client *tls.Config) {
	t.Helper()
	img := buildImage(t)
	needHelm(t)
	authority := servertest.NewAuthority(t, "own")
	cert, key := servertest.KeyPair(t, authority, &x509.Certificate{DNSNames: []string{"rlserver.limits.svc", "rlserver-admin.limits.svc"}})
	clientCert, clientKey := servertest.KeyPair(t, authority, &x509.Certificate{DNSNames: []string{"client"}})
	ca, err := os.ReadFile(authority.Files(t).CA)
	must(t, err)
	k = &installation{network: newNetwork(t), image: img, flags: fullValues + secured, manifest: manifest{
		"Secret/own-tls":    secretOf(map[string][]byte{"tls.crt": cert, "tls.key": key, "ca.crt": ca}),
		"Secret/own-ca":     secretOf(map[string][]byte{"ca.crt": ca}),
		"Secret/own-client": secretOf(map[string][]byte{"tls.crt": clientCert, "tls.key": clientKey}),
	}}
	k.scale(t, 3)
	gateway = k.newContainer(t, img, "rlserver-gateway-1")
	pod := k.manifest[gateways].at("spec.template.spec")
	k.prepare(t, gateway, pod, pod.at("containers.0"))
	gateway.start(t)
	for _, c := range append(k.running(), gateway) {
		servertest.Within(t, time.Minute, podName(c)+" is ready", func() bool {
			return k.probe(t, c, "livenessProbe") && k.probe(t, c, "readinessProbe")
		})
	}
	client = authority.ClientConfig(authority.Client(t))
	client.ServerName = "rlserver.limits.svc"
	return k, gateway, client
}

func TestSecuredPodsAndGateway(t *testing.T) {
	k, gateway, client := installSecured(t)
	if printed := k.runJob(t); !strings.Contains(printed, "+ login") {
		t.Errorf("the job printed %s", printed)
	}
	stranger := client.Clone()
	stranger.Certificates = nil
	forwardAuth := func(c *container, scheme string, secure *tls.Config) (string, bool) {
		endpoint := object{map[string]any{"port": "http", "scheme": scheme, "path": "/v1/forward-auth?client=text:a"}}
		return k.get(t, c, endpoint, secure, func(r *http.Request) {
			r.Header = http.Header{"X-Forwarded-Method": {"GET"}, "X-Forwarded-Uri": {"/"}}
		})
	}
	// redis returns the beginning of the reply.
	redis := func(c *container, secure *tls.Config, command string) string {
		plain, err := k.hub.Dial(c.ip + ":7379")
		must(t, err)
		conn := tls.Client(plain, secure)
		defer conn.Close()
		_, _ = io.WriteString(conn, command+"\r\nQUIT\r\n") // a refused handshake leaves the reply empty
		reply, _ := io.ReadAll(conn)
		return string(reply[:min(len(reply), 7)])
	}
	password := k.manifest.data(t, "Secret", "rlserver")["password"]
	for _, c := range []*container{k.pods[0], gateway} {
		if body, ok := forwardAuth(c, "https", client); !ok {
			t.Errorf("%s refuses a proxy without a password: %s", podName(c), body)
		}
		for scheme, secure := range map[string]*tls.Config{"https": stranger, "http": nil} {
			if _, ok := forwardAuth(c, scheme, secure); ok {
				t.Errorf("%s decides over %s without a client certificate", podName(c), scheme)
			}
		}
		for command, want := range map[string]string{
			"AUTH billing keep-plans-current": "+OK\r\n+O", "AUTH " + password: "+OK\r\n+O", "RL.CHECK a": "-NOAUTH",
		} {
			if got, refused := redis(c, client, command), redis(c, stranger, command); got != want || refused != "" {
				t.Errorf("%s, %.12s: got %q, and %q without a certificate", podName(c), command, got, refused)
			}
		}
		k.scrape(t, c)
	}

	k.killPod(t, k.pods[0])
	servertest.Eventually(t, "the gateway gets decisions from the other nodes", func() bool {
		_, ok := forwardAuth(gateway, "https", client)
		return ok && k.probe(t, gateway, "readinessProbe")
	})
}

func TestProbesWithNewAuthority(t *testing.T) {
	k, _, client := installSecured(t)
	c, renewed := k.pods[0], servertest.NewAuthority(t, "renewed")
	ca, err := os.ReadFile(renewed.Files(t).CA)
	must(t, err)
	write := func(path string, text []byte) { c.write(t, "/etc/rlserver/"+path, string(text), 0o440) }
	renew := func(dir string) {
		cert, key := servertest.KeyPair(t, renewed, &x509.Certificate{DNSNames: []string{client.ServerName}})
		write(dir+"/ca.crt", ca)
		write(dir+"/tls.crt", cert)
		write(dir+"/tls.key", key)
	}
	expectProbes := func(when string, wantReady bool) {
		t.Helper()
		alive := k.probe(t, c, "startupProbe") && k.probe(t, c, "livenessProbe")
		if ready := k.probe(t, c, "readinessProbe"); !alive || ready != wantReady {
			t.Errorf("%s: alive is %t, and ready is %t", when, alive, ready)
		}
	}
	client.RootCAs = renewed.ClientConfig().RootCAs
	answers := func() bool {
		endpoint := object{map[string]any{"port": "admin", "scheme": "https", "path": "/healthz"}}
		_, ok := k.get(t, c, endpoint, client, func(r *http.Request) { r.Host = "localhost" })
		return ok
	}

	renew("tls")
	servertest.Within(t, time.Minute, "the pod has its new certificate", answers)
	expectProbes("with a new authority for the server", true)
	write("client-ca/ca.crt", ca)
	servertest.Within(t, time.Minute, "the pod refuses the old clients", func() bool { return !answers() })
	expectProbes("with a refused certificate", false)
	write("client/tls.key", nil)
	expectProbes("with an empty key", false)
	renew("client")
	expectProbes("with a new certificate", true)
}
