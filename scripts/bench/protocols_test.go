package main

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"testing"

	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	"google.golang.org/grpc"
)

func TestKeySelectsItsTeam(t *testing.T) {
	var sent bytes.Buffer
	r := limited(withTeam, stack{}, teamPolicy)
	p, err := order{Command: r.command, Keys: []int{1234}}.speak(nil, &sent)
	if err := errors.Join(err, p.send()); err != nil {
		t.Fatal(err)
	}
	if want := appendCommand(nil, []string{"RL.CHECK", keyName(1234), "ATTR", "team", "team:34"}); sent.String() != string(want) {
		t.Errorf("sent %q, want %q", &sent, want)
	}
}

func TestDenialIsAnErrorUnlessItIsCounted(t *testing.T) {
	const rest = "\r\n:9\r\n:0\r\n:0\r\n:0\r\n$3\r\nall\r\n:0\r\n:0\r\n:0\r\n:0\r\n"
	for _, mayDeny := range []bool{false, true} {
		replies := bufio.NewReader(strings.NewReader("*10\r\n:1" + rest + "*10\r\n:0" + rest + "*10\r\n:1" + rest + "-ERR no\r\n"))
		p, err := order{Want: wantPolicy(""), MayDeny: mayDeny}.speak(replies, nil)
		var got []outcome
		for err == nil {
			var next outcome
			if next, err = p.receive(); err == nil {
				got = append(got, next)
			}
		}
		want := []outcome{allowed}
		if mayDeny {
			want = []outcome{allowed, denied, allowed}
		}
		if !slices.Equal(got, want) || !strings.Contains(err.Error(), "failed or was denied") {
			t.Errorf("MayDeny %t: got %v, then %v", mayDeny, got, err)
		}
	}
}

// fixedService gives one reply to the calls of user 7 in the domain bench, and fails if it has none.
type fixedService struct{ reply *rls.RateLimitResponse }

func (s fixedService) ShouldRateLimit(_ context.Context, r *rls.RateLimitRequest) (*rls.RateLimitResponse, error) {
	if s.reply == nil || r.GetDomain() != "bench" || r.GetDescriptors()[0].GetEntries()[0].GetValue() != "7" {
		return nil, errors.New("no reply")
	}
	return s.reply, nil
}

func TestGRPCCalls(t *testing.T) {
	reply := func(code rls.RateLimitResponse_Code, limit *rls.RateLimitResponse_RateLimit) *rls.RateLimitResponse {
		status := &rls.RateLimitResponse_DescriptorStatus{Code: code, CurrentLimit: limit}
		return &rls.RateLimitResponse{OverallCode: code, Statuses: []*rls.RateLimitResponse_DescriptorStatus{status}}
	}
	limit := &rls.RateLimitResponse_RateLimit{RequestsPerUnit: 100_000}
	for _, tt := range []struct {
		name  string
		reply *rls.RateLimitResponse
		want  string // in the error
	}{
		{"allowed", reply(rls.RateLimitResponse_OK, limit), ""},
		{"denied", reply(rls.RateLimitResponse_OVER_LIMIT, limit), "OVER_LIMIT"},
		{"without a rule", reply(rls.RateLimitResponse_OK, nil), "no limit allowed"},
		{"failed", nil, "call failed"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			conn := dialService(t, fixedService{tt.reply})
			p, err := order{GRPC: true, Keys: []int{7}}.speak(bufio.NewReader(conn), conn)
			for i := 0; i < 5000 && err == nil; i++ { // the replies exceed HTTP/2's first window of 64 KiB
				err = call(p)
			}
			if (err == nil) != (tt.want == "") || err != nil && !strings.Contains(err.Error(), tt.want) {
				t.Errorf("got %v, want %q", err, tt.want)
			}
		})
	}
}

func dialService(t *testing.T, service rls.RateLimitServiceServer) net.Conn {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	rls.RegisterRateLimitServiceServer(server, service)
	go func() { _ = server.Serve(listener) }() // it ends with Stop
	t.Cleanup(server.Stop)
	conn, closeConn, err := dial(t.Context(), listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(closeConn)
	return conn
}
