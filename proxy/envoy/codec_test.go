package envoy

import (
	"bytes"
	"testing"

	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"
)

// encode returns a request in protobuf's binary form, with each ~ replaced by a byte.
func encode(tb testing.TB, request string, tilde byte) []byte {
	tb.Helper()
	data, err := proto.Marshal(parseRequest(tb, request))
	if err != nil {
		tb.Fatal(err)
	}
	return bytes.ReplaceAll(data, []byte("~"), []byte{tilde})
}

func TestValuesNeedNotBeUTF8(t *testing.T) {
	withNode(t, shop, func(t *testing.T, n *testNode) {
		for i, step := range []struct {
			latin1 byte
			want   uint32
		}{{0xfc, 4}, {0xf6, 4}, {0xfc, 3}} {
			request, response := new(emptypb.Empty), new(rls.RateLimitResponse)
			request.ProtoReflect().SetUnknown(encode(t, requestOf("user=ada", "a,b=c", "user=m~ller"), step.latin1))
			if err := n.client.Invoke(t.Context(), shouldRateLimit, request, response); err != nil {
				t.Fatal(err)
			}
			if s := response.GetStatuses(); s[0].GetLimitRemaining() != uint32(4-i) || s[2].GetLimitRemaining() != step.want {
				t.Errorf("step %d: %v", i, response)
			}
		}
	})
}

// FuzzRawValues checks that unmarshalRawValues agrees with proto.Unmarshal wherever that succeeds.
func FuzzRawValues(f *testing.F) {
	f.Add(encode(f, requestOf("a=b,c", "d=~"), 'x'))
	f.Add(encode(f, requestOf("a=b,c", "d=~"), 0xff))
	f.Fuzz(func(t *testing.T, data []byte) {
		var got, want rls.RateLimitRequest
		err := unmarshalRawValues(bytes.Clone(data), &got)
		if proto.Unmarshal(data, &want) == nil && (err != nil || !proto.Equal(&got, &want)) {
			t.Errorf("got %v, %v; want %v", &got, err, &want)
		}
	})
}
