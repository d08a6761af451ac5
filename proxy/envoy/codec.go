package envoy

import (
	"iter"

	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

// Field numbers in a request, a descriptor and an entry.
const descriptorsField, entriesField, valueField = 2, 1, 2

// decodeProto decodes a request in protobuf's binary form. It may overwrite data.
func decodeProto(data []byte) (*rls.RateLimitRequest, error) {
	parts := 0
	for descriptor := range fields(data, descriptorsField) {
		parts++
		for range fields(descriptor, entriesField) {
			parts++
		}
	}
	if parts > maxParts {
		return nil, errExcessive
	}
	request := new(rls.RateLimitRequest)
	if proto.Unmarshal(data, request) == nil {
		return request, nil
	}
	if err := unmarshalRawValues(data, request); err != nil {
		return nil, invalid("message", "%s", protoErrorText(err))
	}
	return request, nil
}

// unmarshalRawValues is like proto.Unmarshal, but accepts entries whose values are not UTF-8. It
// overwrites parts of data. Values come from the headers of visitors, and Envoy lets a request pass
// after an error. If such a value were refused, one byte would exempt a visitor from all limits.
func unmarshalRawValues(data []byte, request *rls.RateLimitRequest) error {
	var values []string // of all entries, in order
	for descriptor := range fields(data, descriptorsField) {
		for entry := range fields(descriptor, entriesField) {
			values = append(values, "")
			for value := range fields(entry, valueField) {
				values[len(values)-1] = string(value)
				clear(value) // zero bytes are valid UTF-8
			}
		}
	}
	if err := proto.Unmarshal(data, request); err != nil {
		return err
	}
	for _, descriptor := range request.GetDescriptors() {
		for _, entry := range descriptor.GetEntries() {
			entry.Value, values = values[0], values[1:]
		}
	}
	return nil
}

// fields yields the contents of each length-delimited field with the given number in an encoded
// message. It stops at the first malformed field.
func fields(message []byte, number protowire.Number) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for rest := message; len(rest) > 0; {
			found, kind, length := protowire.ConsumeField(rest)
			if length < 0 {
				return
			}
			if found == number && kind == protowire.BytesType {
				_, _, tagLength := protowire.ConsumeTag(rest)
				if contents, _ := protowire.ConsumeBytes(rest[tagLength:]); !yield(contents) {
					return
				}
			}
			rest = rest[length:]
		}
	}
}
