package envoy

import (
	"bytes"
	"maps"
	"net/http"
	"slices"
	"strings"

	core "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	auth "github.com/envoyproxy/go-control-plane/envoy/service/auth/v3"
	envoytype "github.com/envoyproxy/go-control-plane/envoy/type/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// authzReply is an http.ResponseWriter that collects the response of forward-auth.
type authzReply struct {
	bytes.Buffer

	header http.Header
}

// Header implements http.ResponseWriter.
func (r *authzReply) Header() http.Header { return r.header }

// WriteHeader implements http.ResponseWriter. The functions that write a response also return its status.
func (*authzReply) WriteHeader(int) {}

func (r *authzReply) headers() (all []*core.HeaderValueOption) {
	for _, name := range slices.Sorted(maps.Keys(r.header)) {
		all = append(all, overwrite(name, r.header.Get(name)))
	}
	return all
}

func overwrite(name, value string) *core.HeaderValueOption {
	return &core.HeaderValueOption{
		Header:       &core.HeaderValue{Key: name, Value: value},
		AppendAction: core.HeaderValueOption_OVERWRITE_IF_EXISTS_OR_ADD,
	}
}

// deny makes Envoy send the response to the visitor.
func (r *authzReply) deny(httpStatus int) *auth.CheckResponse {
	return &auth.CheckResponse{
		Status: status.New(codes.PermissionDenied, "").Proto(),
		HttpResponse: &auth.CheckResponse_DeniedResponse{DeniedResponse: &auth.DeniedHttpResponse{
			Status: &envoytype.HttpStatus{Code: envoytype.StatusCode(httpStatus)}, Headers: r.headers(), Body: r.String(),
		}},
	}
}

// allow makes Envoy pass the request on, and add the limit's headers to the application's response. It also
// does what the other proxies' configurations do, so that the application sees the request that rlserver has
// decided. Products that generate Envoy's configuration have no setting for that.
func (r *authzReply) allow(e *envelope) *auth.CheckResponse {
	ok := &auth.OkHttpResponse{ResponseHeadersToAdd: r.headers()}
	request := e.attributes.GetRequest().GetHttp()
	for name, value := range request.GetHeaders() {
		// Envoy has joined repeated headers with commas, and replaced bytes that are not UTF-8 by "!".
		if slices.Contains(e.read, name) && strings.ContainsAny(value, ",!") {
			ok.Headers = append(ok.Headers, overwrite(name, value))
		}
		if e.misleads(name) {
			ok.HeadersToRemove = append(ok.HeadersToRemove, name)
		}
	}
	for _, h := range request.GetHeaderMap().GetHeaders() {
		if e.misleads(h.GetKey()) {
			ok.HeadersToRemove = append(ok.HeadersToRemove, h.GetKey())
		}
	}
	return &auth.CheckResponse{Status: status.New(codes.OK, "").Proto(), HttpResponse: &auth.CheckResponse_OkResponse{OkResponse: ok}}
}

// misleads reports whether a header could make the application serve another path than rlserver got, or read
// another key. Many applications take an underscore for a hyphen.
func (e *envelope) misleads(name string) bool {
	switch plain := strings.ReplaceAll(name, "_", "-"); plain {
	case "script-name", "path-info", "x-script-name", "x-forwarded-prefix", "x-original-url", "x-rewrite-url":
		return true
	default:
		return slices.Contains(e.read, plain) && !slices.Contains(e.read, name)
	}
}
