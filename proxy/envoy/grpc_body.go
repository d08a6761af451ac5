package envoy

import (
	"context"
	"encoding/binary"
	"errors"
	"io"

	"google.golang.org/grpc"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"
)

// rawStream is the part of gRPC's stream that reads bytes. gRPC's documented way to receive reads a
// whole message before it tells the size, so it cannot bound the memory of many calls. gRPC does not
// promise these methods; every test of a call fails if an upgrade removes them.
type rawStream interface {
	ReadMessageHeader(header []byte) error
	Read(n int) (mem.BufferSlice, error)
}

// grpcBody reads the only message of a call.
type grpcBody struct {
	stream rawStream
	left   int64   // bytes of the message that have not been read
	header [5]byte // whether the message is compressed, and its size
}

// openBody reads the header of a call's message.
func openBody(ctx context.Context) (*grpcBody, error) {
	b := &grpcBody{stream: grpc.ServerTransportStreamFromContext(ctx).(rawStream)}
	if err := b.stream.ReadMessageHeader(b.header[:]); err != nil {
		return nil, streamError(err)
	}
	if b.header[0] != 0 {
		return nil, invalid("message", "must not be compressed")
	}
	b.left = int64(binary.BigEndian.Uint32(b.header[1:]))
	return b, nil
}

// Read implements io.Reader. It returns io.EOF when the client has ended the call's stream.
func (b *grpcBody) Read(p []byte) (int, error) {
	if b.left == 0 {
		switch err := b.stream.ReadMessageHeader(b.header[:]); {
		case err == nil:
			return 0, invalid("message", "a call must have only one")
		case errors.Is(err, io.EOF):
			return 0, io.EOF
		default:
			return 0, streamError(err)
		}
	}
	data, err := b.stream.Read(int(min(int64(len(p)), b.left)))
	if err != nil {
		return 0, streamError(err)
	}
	defer data.Free()
	n := data.CopyTo(p)
	b.left -= int64(n)
	return n, nil
}

// streamError describes why a stream ended before its message did.
func streamError(err error) error {
	if _, ok := status.FromError(err); ok {
		return err // the client has canceled the call, or its deadline has passed
	}
	return invalid("message", "is incomplete: %v", err)
}
