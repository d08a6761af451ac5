package grpclimit_test

import (
	"context"
	"net"
	"net/netip"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"

	"github.com/rlserver/rlserver/client"
	"github.com/rlserver/rlserver/client/grpclimit"
)

type fakeStream struct{ grpc.ServerStream }

func (fakeStream) Context() context.Context { return context.Background() }

func TestChainedRulesHaveOwnBuckets(t *testing.T) {
	t.Parallel()
	rule := grpclimit.Rule{Limit: client.PerHour(4)}
	for name, call := range map[string]func(*client.Client) error{
		"unary": func(limiter *client.Client) error {
			info := &grpc.UnaryServerInfo{}
			_, err := grpclimit.UnaryServer(limiter, rule)(t.Context(), nil, info, func(ctx context.Context, _ any) (any, error) {
				return grpclimit.UnaryServer(limiter, rule)(ctx, nil, info, func(context.Context, any) (any, error) { return "reply", nil })
			})
			return err
		},
		"stream": func(limiter *client.Client) error {
			info := &grpc.StreamServerInfo{}
			return grpclimit.StreamServer(limiter, rule)(nil, fakeStream{}, info, func(_ any, stream grpc.ServerStream) error {
				return grpclimit.StreamServer(limiter, rule)(nil, stream, info, func(any, grpc.ServerStream) error { return nil })
			})
		},
	} {
		limiter, err := client.New(client.Options{Addrs: []string{"127.0.0.1:1"}})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(limiter.Close)
		for i := range 5 {
			if err := call(limiter); (err == nil) != (i < 4) {
				t.Errorf("%s call %d with a limit of 4: %v", name, i+1, err)
			}
		}
	}
}

func TestAddress(t *testing.T) {
	t.Parallel()
	trusted := []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}
	tcp, unix := &net.TCPAddr{IP: net.IPv4(10, 0, 0, 1)}, &net.UnixAddr{Net: "unix", Name: "@"}
	ctx := metadata.NewIncomingContext(t.Context(),
		metadata.Pairs("x-forwarded-for", "1.1.1.1, 192.0.2.1", "forwarded", `for="192.0.2.43:_hidden"`))
	for _, tc := range []struct {
		peer    net.Addr
		proxies grpclimit.Proxies
		want    string
	}{
		{tcp, grpclimit.Proxies{TrustUnix: true}, "10.0.0.1"},
		{tcp, grpclimit.Proxies{Trusted: trusted}, "192.0.2.1"},
		{tcp, grpclimit.Proxies{Trusted: trusted, Field: "Forwarded"}, "192.0.2.43"},
		{unix, grpclimit.Proxies{Trusted: trusted}, ""},
		{unix, grpclimit.Proxies{TrustUnix: true}, "192.0.2.1"},
	} {
		if got := grpclimit.Address(tc.proxies)(peer.NewContext(ctx, &peer.Peer{Addr: tc.peer})); got != tc.want {
			t.Errorf("%v with %+v: %q, want %q", tc.peer, tc.proxies, got, tc.want)
		}
	}
}
