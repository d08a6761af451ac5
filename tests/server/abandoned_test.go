package server_test

import (
	"fmt"
	"net"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

func TestAbandonedRequests(t *testing.T) {
	t.Parallel()
	if runtime.GOOS != "linux" {
		t.Skip("only Linux tells a node that a caller has left")
	}
	s := harness.StartServer(t, harness.ProxyFlags()...)
	c := harness.Dial(t, s.Addr, nil)
	c.Expect(t, "RL.POLICY.SET all LIMIT 100 WINDOW 366d", ":")
	c.Expect(t, "RL.CHECK ada COST 10", "[:1")
	c.Expect(t, "RL.CHECK ada COST 20 ID job", "[:1")

	s.Signal(t, syscall.SIGSTOP)
	defer s.Signal(t, syscall.SIGCONT)
	var conns []net.Conn
	post := func(route, body string) {
		conn, err := net.Dial("tcp", s.HTTPAddr)
		if err != nil {
			t.Fatal(err)
		}
		conns = append(conns, conn)
		fmt.Fprintf(conn, "POST /v1/%s HTTP/1.1\r\nHost: a\r\nContent-Length: %d\r\n\r\n%s", route, len(body), body)
	}
	for range 12 {
		post("check", `{"client":"ada"}`)
	}
	post("refund", `{"key":"ada","policy":"all","units":1}`)
	post("check", `{"client":"ada","id":"job","cost":5,"end":true}`)
	<-time.After(200 * time.Millisecond) // the callers' timeout, not a wait for a state
	for _, conn := range conns {
		conn.Close()
	}
	s.Signal(t, syscall.SIGCONT)

	servertest.Eventually(t, "the finding", func() bool {
		_, status := servertest.HTTPGet(t, "http://"+s.AdminAddr+"/v1/status", "", "")
		return strings.Contains(status, "gave up before the answer (12 in the last minute)")
	})
	if got := harness.Run(t, "status", "--url", "http://"+s.AdminAddr); got.Exit != 0 {
		t.Errorf("visitors who leave need attention: %+v", got)
	}
	servertest.Eventually(t, "only the refund and the settlement are executed", func() bool {
		return strings.HasPrefix(c.Do(t, "RL.CHECK ada COST 0"), "[:1 :100 :86 ")
	})
}
