package main

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"

	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/protobuf/proto"
)

// protocol is what the generator speaks on one connection.
type protocol interface {
	// send writes the request of a random client with one system call.
	send() error
	// receive reads one message. An unwanted reply is an error.
	receive() (outcome, error)
}

// outcome is what a message says about a request.
type outcome int

const (
	incomplete outcome = iota // the reply is still to come
	allowed
	denied
)

// speak returns the protocol for a new connection.
func (o order) speak(in *bufio.Reader, out io.Writer) (protocol, error) {
	if o.Front != "" {
		return &httpConn{order: o, in: in, out: out}, nil
	}
	if o.GRPC {
		return newGRPCConn(o, in, out)
	}
	o.Want = slices.Repeat(o.Want, max(o.Pipeline, 1))
	return &respConn{order: o, template: newTemplate(o.Command), in: in, out: out}, nil
}

// call sends one request and waits for its reply.
func call(p protocol) error {
	err := p.send()
	for got := incomplete; err == nil && got == incomplete; {
		got, err = p.receive()
	}
	return err
}

type respConn struct {
	order
	template template
	in       *bufio.Reader
	out      io.Writer
	request  []byte
}

func (c *respConn) send() error {
	c.request = c.request[:0]
	for range max(c.Pipeline, 1) {
		c.request = c.template.append(c.request, c.Keys[rand.IntN(len(c.Keys))])
	}
	_, err := c.out.Write(c.request)
	return err
}

func (c *respConn) receive() (outcome, error) {
	if c.MayDeny {
		const denial = "*10\r\n:0\r" // of RL.CHECK
		if start, _ := c.in.Peek(len(denial)); string(start) == denial {
			_, err := readReply(c.in)
			return denied, err
		}
	}
	return allowed, expectReply(c.in, c.Want)
}

// request returns a client's GET request. The client's address is only text in a header.
func (f front) request(client int) (path string, headers []string) {
	const page = "/orders?page=2"
	headers = []string{"X-Forwarded-For: " + address(client)}
	if f != noProxy {
		return page, headers
	}
	return "/v1/forward-auth?client=address&api_key=header:X-Api-Key",
		append(headers, "X-Forwarded-Method: GET", "X-Forwarded-Uri: "+page, "X-Forwarded-Host: bench")
}

type httpConn struct {
	order
	in  *bufio.Reader
	out io.Writer
}

func (c *httpConn) send() error {
	path, headers := c.Front.request(c.Keys[rand.IntN(len(c.Keys))])
	_, err := fmt.Fprintf(c.out, "GET %s HTTP/1.1\r\nHost: bench\r\n%s\r\n\r\n", path, strings.Join(headers, "\r\n"))
	return err
}

func (c *httpConn) receive() (outcome, error) {
	reply, err := http.ReadResponse(c.in, nil)
	if err != nil {
		return incomplete, err
	}
	missing := func(name string) bool { return reply.Header.Get(name) == "" }
	if reply.StatusCode != http.StatusOK || slices.ContainsFunc(c.Want, missing) {
		err = fmt.Errorf("no limit allowed a request: the response is %s with %v", reply.Status, reply.Header)
	}
	return allowed, errors.Join(err, reply.Body.Close())
}

// grpcConn sends Envoy's call ShouldRateLimit. It writes the frames of HTTP/2 itself, because the goroutines
// and timers of grpc-go would not keep the schedule. The requests are too small to exhaust a window.
type grpcConn struct {
	order
	out     *bufio.Writer
	frames  *http2.Framer
	encoder *hpack.Encoder
	headers bytes.Buffer
	stream  uint32 // of the next call
	allowed int    // calls that are allowed, but whose streams have not ended
}

// grpcPrefix is the length of what precedes a message: a flag for compression, and the size.
const grpcPrefix = 5

func newGRPCConn(o order, in io.Reader, out io.Writer) (*grpcConn, error) {
	c := &grpcConn{order: o, out: bufio.NewWriter(out), stream: 1}
	c.frames = http2.NewFramer(c.out, in)
	c.encoder = hpack.NewEncoder(&c.headers)
	_, err := c.out.WriteString(http2.ClientPreface)
	return c, errors.Join(err, c.frames.WriteSettings(), c.frames.WriteWindowUpdate(0, 1<<30))
}

func (c *grpcConn) send() error {
	c.headers.Reset()
	for field := range slices.Chunk([]string{
		":method", "POST", ":scheme", "http", ":authority", "bench",
		":path", rls.RateLimitService_ShouldRateLimit_FullMethodName,
		"content-type", "application/grpc", "te", "trailers",
		"grpc-timeout", "20S", // Envoy sends a deadline too
	}, 2) {
		if err := c.encoder.WriteField(hpack.HeaderField{Name: field[0], Value: field[1]}); err != nil {
			return err
		}
	}
	request := ruleCall(c.Keys[rand.IntN(len(c.Keys))])
	if c.ThreeDescriptors {
		addDescriptors(request, rand.IntN(len(c.Keys)))
	}
	message, err := proto.MarshalOptions{}.MarshalAppend(make([]byte, grpcPrefix, 64), request)
	if err != nil {
		return err
	}
	binary.BigEndian.PutUint32(message[1:], uint32(len(message)-grpcPrefix))
	headers := http2.HeadersFrameParam{StreamID: c.stream, BlockFragment: c.headers.Bytes(), EndHeaders: true}
	c.stream += 2
	return errors.Join(c.frames.WriteHeaders(headers), c.frames.WriteData(headers.StreamID, true, message), c.out.Flush())
}

func (c *grpcConn) receive() (got outcome, err error) {
	frame, err := c.frames.ReadFrame()
	switch f := frame.(type) {
	case *http2.SettingsFrame:
		if !f.IsAck() {
			err = errors.Join(c.frames.WriteSettingsAck(), c.out.Flush())
		}
	case *http2.PingFrame:
		err = errors.Join(c.frames.WritePing(true, f.Data), c.out.Flush())
	case *http2.DataFrame:
		c.allowed++
		err = expectAllowed(f.Data())
	case *http2.HeadersFrame:
		if f.StreamEnded() {
			got = allowed
			c.allowed--
		}
		if c.allowed < 0 {
			err = errors.New("a gRPC call failed")
		}
	case *http2.GoAwayFrame, *http2.RSTStreamFrame:
		err = fmt.Errorf("the server sent %v", f.Header())
	}
	return got, err
}

// expectAllowed fails unless a limit has allowed the call. A server that lacks the rule allows it too, at less cost.
func expectAllowed(message []byte) error {
	var reply rls.RateLimitResponse
	if err := proto.Unmarshal(message[min(grpcPrefix, len(message)):], &reply); err != nil {
		return err
	}
	statuses := reply.GetStatuses()
	unlimited := func(s *rls.RateLimitResponse_DescriptorStatus) bool { return s.GetCurrentLimit() == nil }
	if reply.GetOverallCode() != rls.RateLimitResponse_OK || len(statuses) == 0 || slices.ContainsFunc(statuses, unlimited) {
		return fmt.Errorf("no limit allowed a gRPC call: the reply is {%v}", &reply)
	}
	return nil
}
