package cluster_test

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// keepDoing calls do for half a minute of simulated time.
func keepDoing(do func()) {
	for range 6 {
		do()
		<-time.After(5 * time.Second)
	}
}

// expectProblems checks that the status has one problem for each text, and no other.
func expectProblems(t *testing.T, n *harness.Node, texts ...string) {
	t.Helper()
	exit, status := runStatus(t, n)
	missing := slices.DeleteFunc(slices.Clone(texts), func(text string) bool { return strings.Contains(status, text) })
	if exit != min(len(texts), 1) || strings.Count(status, "Problem:") != len(texts) || len(missing) > 0 {
		t.Fatalf("want %d problems; exit %d, and %q is missing from %s", len(texts), exit, missing, status)
	}
}

func expectEnd(t *testing.T, n *harness.Node) {
	t.Helper()
	<-time.After(30 * time.Second) // in simulated time
	expectProblems(t, n)
}

// port is a listener for decisions, with the start of a request to it.
type port struct{ flag, addr, request string }

// startWithPorts starts a single node. With flags, its ports use TLS.
func startWithPorts(t *testing.T, flags ...string) (*harness.Node, []port) {
	t.Helper()
	redis := port{"addr", "127.0.0.1:7379", harness.Encode("RL.CHECK a")}
	if flags != nil {
		redis.flag, flags = "tls-addr", append(flags, "--http-tls", "--grpc-tls")
	}
	n := &harness.Node{Server: harness.StartServer(t, harness.ProxyFlags(append(flags, "--"+redis.flag, redis.addr)...)...)}
	return n, []port{redis, {"http-addr", n.HTTPAddr, "GET /v1/forward-auth HTTP/1.1\r\n"}, {"grpc-addr", n.GRPCAddr, "PRI * HTTP/2.0\r\n"}}
}

// visit connects, lets do use the connection, and closes it.
func visit(t *testing.T, addr string, do func(net.Conn)) {
	t.Helper()
	conn, err := servertest.SocketsOf(t).Dial(t.Context(), "tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(50 * time.Millisecond))
	do(conn)
}

// send ignores errors, because the node refuses most callers.
func send(conn net.Conn, text string) {
	_, _ = io.WriteString(conn, text)
	_, _ = io.Copy(io.Discard, conn)
}

func TestStatusReportsMistakesWithTLS(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		ca, other := servertest.NewAuthority(t, "ours"), servertest.NewAuthority(t, "other")
		n, ports := startWithPorts(t, ca.Files(t).Flags(true)...)
		expect := func(why string, call func(net.Conn, port)) {
			t.Helper()
			keepDoing(func() {
				for _, p := range ports {
					visit(t, p.addr, func(net.Conn) {}) // a TCP health check hides nothing
					visit(t, p.addr, func(conn net.Conn) { call(conn, p) })
				}
			})
			var texts []string
			for _, p := range ports {
				texts = append(texts, "from 127.0.0.1 on --"+p.flag+": "+why)
			}
			expectProblems(t, n, texts...)
			expectEnd(t, n)
		}
		with := func(config *tls.Config) func(net.Conn, port) {
			return func(conn net.Conn, p port) { send(tls.Client(conn, config), p.request) }
		}
		// rejects acts when it has seen the certificate, instead of sending Go's alert.
		rejects := func(conn net.Conn, last string) {
			config := ca.ClientConfig()
			config.VerifyConnection = func(tls.ConnectionState) error {
				send(conn, last)
				return errors.Join(conn.Close(), io.EOF)
			}
			send(tls.Client(conn, config), "")
		}
		const alertOfOpenSSL = "\x15\x03\x03\x00\x02\x02\x30"

		expect("it speaks plain text", func(conn net.Conn, p port) { send(conn, p.request) })
		expect("it rejects this node's TLS certificate", with(other.ClientConfig()))
		expect("it rejects this node's TLS certificate", func(conn net.Conn, _ port) { rejects(conn, alertOfOpenSSL) })
		expect("it has no valid TLS client certificate", with(ca.ClientConfig()))
		expect("it has no valid TLS client certificate", with(servertest.ForceCertificate(ca.ClientConfig(), other.Client(t))))
		expect("it hangs up", func(conn net.Conn, p port) {
			if p.flag == "tls-addr" {
				rejects(conn, "") // as Node.js does
			} else {
				send(tls.Client(conn, ca.ClientConfig(ca.Client(t))), "")      // as nginx does,
				harness.Dial(t, p.addr, ca.ClientConfig(ca.Client(t))).Close() // which ends its last attempt in order
			}
		})
		n.Stop(t)
		n, ports = startWithPorts(t)
		expect("it speaks TLS", with(ca.ClientConfig()))
	})
}

func TestScannersAndHealthChecksRaiseNoFinding(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		ca := servertest.NewAuthority(t, "ours")
		handshake := func(conn net.Conn) { send(tls.Client(conn, ca.ClientConfig()), "") }
		scan := func(n *harness.Node, ports []port) {
			keepDoing(func() {
				for _, p := range ports {
					visit(t, p.addr, handshake)
					for _, probe := range []string{"", "GET / HTTP/1.0\r\n\r\n", "SSH-2.0-scan\r\n", harness.Encode("INFO")} {
						visit(t, p.addr, func(conn net.Conn) { send(conn, probe) })
					}
				}
			})
			expectProblems(t, n)
			n.Stop(t)
		}
		scan(startWithPorts(t))
		scan(startWithPorts(t, ca.Files(t).Flags(false)...))
		scan(startWithPorts(t, ca.Files(t).Flags(true)...))
		member := startMember(t, withGateways(t)...)
		scan(member, []port{{addr: member.BusAddr}, {addr: member.AdminAddr}})

		n, ports := startWithPorts(t, ca.Files(t).Flags(false)...)
		for _, harmless := range []func(port){
			func(p port) { visit(t, p.addr, func(net.Conn) {}) },
			func(p port) { harness.Dial(t, p.addr, ca.ClientConfig()).Close() },
			func(p port) { // a proxy, some of whose visitors leave
				visit(t, p.addr, handshake)
				visit(t, p.addr, handshake)
				visit(t, p.addr, func(conn net.Conn) { send(tls.Client(conn, ca.ClientConfig()), p.request) })
			},
		} {
			keepDoing(func() {
				for _, p := range ports {
					harmless(p)
				}
			})
			expectProblems(t, n)
		}
	})
}

func startMember(t *testing.T, flags ...string) *harness.Node {
	t.Helper()
	n := harness.NewNode(t, "n1")
	if slices.Contains(flags, "--bus-cert") {
		n.SecretFile = ""
	}
	n.Start(t, append(flags, "--bootstrap-expect", "1")...).ExpectReady(t)
	return n
}

func TestStatusReportsNodesThatCannotConnect(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		ours, other := servertest.NewAuthority(t, "ours"), servertest.NewAuthority(t, "other")
		certified := func(role string, signer, trusted *servertest.Authority) []string {
			cert, key := servertest.KeyPair(t, signer, &x509.Certificate{Subject: pkix.Name{OrganizationalUnit: []string{"rlserver:" + role}}})
			return []string{
				"--bus-cert", servertest.WriteFile(t, "cert", string(cert)), "--bus-key", servertest.WriteFile(t, "key", string(key)),
				"--bus-ca", trusted.Files(t).CA,
			}
		}
		gateway := func(flags ...string) []string { return append(flags, "--role", "gateway") }
		old := servertest.WriteFile(t, "old", "the secret of last year")
		for _, c := range []struct {
			member, joiner []string
			want           string
		}{
			{withGateways(t), gateway("--gateway-secret-file", old), "Restart the gateway with this node's --gateway-secret-file."},
			{nil, gateway(withGateways(t)...), "this node has none for gateways"},
			{nil, []string{"--cluster-secret-file", old}, "it is a member with another secret"},
			{certified("member", ours, ours), gateway(certified("gateway", other, ours)...), "certificates do not fit"},
			{certified("member", ours, ours), certified("member", ours, other), "certificates do not fit"},
		} {
			member := startMember(t, c.member...)
			joiner := (&harness.Node{Name: "joiner", Dir: t.TempDir()}).Start(t, append(c.joiner, "--join", member.BusAddr)...)
			<-time.After(25 * time.Second) // in simulated time
			expectProblems(t, member, c.want)
			expectProblems(t, member, "from "+joiner.IP+" on --bus-addr")
			joiner.Kill(t)
			expectEnd(t, member)
			member.Kill(t)
		}
	})
}

func TestStatusReportsAGatewayOfAnotherCluster(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		member := startMember(t, withGateways(t)...)
		startGateway(t, "g1", member)
		member.Kill(t)
		member.Dir = t.TempDir()
		member.Start(t, append(withGateways(t), "--bootstrap-expect", "1", "--bus-addr", member.BusAddr)...).ExpectReady(t)
		<-time.After(25 * time.Second) // in simulated time
		expectProblems(t, member, "are in separate clusters")
	})
}

func TestStatusReportsLimitersForRedis(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		n, _ := startWithPorts(t)
		keepSending := func(commands ...string) {
			keepDoing(func() {
				c := harness.Dial(t, n.Addr, nil)
				for _, command := range commands {
					c.Do(t, command)
				}
			})
		}
		harness.Dial(t, n.Addr, nil).Repeat(t, 100, "EVAL tried-by-hand 0")
		keepSending("CL.THROTTLE k 1 1 1", "CLIENT MAINT_NOTIFICATIONS on", "MODULE LIST", "SENTINEL MASTERS", "KEYS *", "FT._LIST", "GET k")
		expectProblems(t, n)

		keepSending("evalsha abc 1 k", "FCALL f 1 k", "SCRIPT LOAD s", "MULTI", "INCR k", "EXPIRE k 1", "EXEC")
		expectProblems(t, n, "over RESP: it sends EVALSHA,", "it sends FCALL,", "it sends SCRIPT,", "it sends INCR,")
		n.ExpectLog(t, "a caller sends a command that rlserver lacks, so it may limit nothing")
		expectEnd(t, n)
	})
}

func TestCallersWithoutLoginMustLast(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		member := startMember(t, withGateways(t)...)
		g := startGateway(t, "g1", member, "--password", "right", "--max-clients-per-addr", "1")
		c := harness.Dial(t, g.Addr, nil)
		try := func() {
			c.Do(t, "HELLO 3") // Lettuce sends nothing else after an error
			visit(t, g.Addr, func(conn net.Conn) { send(conn, "") })
		}
		try()
		<-time.After(2 * time.Second) // in simulated time, for the gateway's report
		expectProblems(t, member)
		keepDoing(try)
		expectProblems(t, member, "over RESP: no password", "from 127.0.0.1 at --max-clients-per-addr")
		expectEnd(t, member)
	})
}
