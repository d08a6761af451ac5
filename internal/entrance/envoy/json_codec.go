package envoy

import (
	"bytes"
	"strconv"

	common "github.com/envoyproxy/go-control-plane/envoy/extensions/common/ratelimit/v3"
	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	"github.com/go-json-experiment/json/jsontext"
)

// Package protojson needs more CPU time than all the rest of a /json call. So this file reads the
// usual requests and writes all responses. FuzzJSONCodec compares both with protojson.

// simpleReader reads simple requests: those that have only a domain and descriptors with entries.
// It can be reused.
type simpleReader struct {
	decoder jsontext.Decoder
	input   bytes.Buffer
}

// read returns the request in body, or nil if body is not a valid simple request.
func (r *simpleReader) read(body []byte) *rls.RateLimitRequest {
	r.input = *bytes.NewBuffer(body)
	r.decoder.Reset(&r.input)
	request := new(rls.RateLimitRequest)
	ok := r.object(func(name []byte) bool {
		if string(name) == `"domain"` {
			return r.text(&request.Domain)
		}
		return string(name) == `"descriptors"` && r.array(func() bool {
			d := new(common.RateLimitDescriptor)
			request.Descriptors = append(request.Descriptors, d)
			return r.descriptor(d)
		})
	})
	if !ok || len(bytes.Trim(r.decoder.UnreadBuffer(), " \t\r\n")) > 0 {
		return nil
	}
	return request
}

func (r *simpleReader) descriptor(d *common.RateLimitDescriptor) bool {
	return r.object(func(name []byte) bool {
		return string(name) == `"entries"` && r.array(func() bool {
			entry := new(common.RateLimitDescriptor_Entry)
			d.Entries = append(d.Entries, entry)
			return r.object(func(name []byte) bool {
				return string(name) == `"key"` && r.text(&entry.Key) || string(name) == `"value"` && r.text(&entry.Value)
			})
		})
	})
}

// object reads an object, and reports whether it could. It calls member with each quoted name, to
// read that name's value. The decoder refuses repeated names.
func (r *simpleReader) object(member func(name []byte) bool) bool {
	ok := r.delimiter('{')
	for ok && r.decoder.PeekKind() != '}' {
		name, err := r.decoder.ReadValue()
		ok = err == nil && member(name)
	}
	return ok && r.delimiter('}')
}

// array is like object, but calls element to read each element of an array.
func (r *simpleReader) array(element func() bool) bool {
	ok := r.delimiter('[')
	for ok && r.decoder.PeekKind() != ']' {
		ok = element()
	}
	return ok && r.delimiter(']')
}

func (r *simpleReader) delimiter(want jsontext.Kind) bool {
	token, err := r.decoder.ReadToken()
	return err == nil && token.Kind() == want
}

func (r *simpleReader) text(into *string) bool {
	token, err := r.decoder.ReadToken()
	if err != nil || token.Kind() != '"' {
		return false
	}
	*into = token.String()
	return true
}

// appendResponse appends a response in protobuf's JSON form, which omits fields with
// a zero value.
func appendResponse(b []byte, response *rls.RateLimitResponse) []byte {
	b = appendText(b, `{"overallCode":`, response.GetOverallCode().String())
	if len(response.GetStatuses()) == 0 {
		return append(b, '}')
	}
	before := `,"statuses":[`
	for _, status := range response.GetStatuses() {
		b, before = appendStatus(append(b, before...), status), ","
	}
	before = `],"responseHeadersToAdd":[{"key":`
	for _, header := range response.GetResponseHeadersToAdd() {
		b = appendText(appendText(b, before, header.GetKey()), `,"value":`, header.GetValue())
		b, before = append(b, '}'), `,{"key":`
	}
	return append(b, "]}"...)
}

func appendStatus(b []byte, status *descriptorStatus) []byte {
	b = appendText(b, `{"code":`, status.GetCode().String())
	if limit := status.GetCurrentLimit(); limit != nil {
		b = appendText(b, `,"currentLimit":{"unit":`, limit.GetUnit().String())
		b = appendText(b, `,"name":`, limit.GetName())
		b = appendNumber(b, `,"requestsPerUnit":`, limit.GetRequestsPerUnit())
		b = append(appendNumber(b, `,"unitMultiplier":`, limit.GetUnitMultiplier().GetValue()), '}')
	}
	b = appendNumber(b, `,"limitRemaining":`, status.GetLimitRemaining())
	if reset := status.GetDurationUntilReset(); reset != nil {
		b = append(strconv.AppendInt(append(b, `,"durationUntilReset":"`...), reset.GetSeconds(), 10), `s"`...)
	}
	return append(b, '}')
}

// appendText appends prefix and the quoted text, unless text is empty.
func appendText(b []byte, prefix, text string) []byte {
	if text != "" {
		b, _ = jsontext.AppendQuote(append(b, prefix...), text) // an error only reports that invalid UTF-8 was replaced
	}
	return b
}

// appendNumber appends prefix and n, unless n is 0.
func appendNumber(b []byte, prefix string, n uint32) []byte {
	if n == 0 {
		return b
	}
	return strconv.AppendUint(append(b, prefix...), uint64(n), 10)
}
