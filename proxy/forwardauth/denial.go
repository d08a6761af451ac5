package forwardauth

import (
	"net/http"
	"regexp"

	"github.com/rlserver/rlserver/internal/request/httprate"
)

// bodyHeader is the response header that has the visitor's body, for a proxy that asks for another status than
// 429. Such a proxy writes the response itself, and nginx cannot read a body for that. Release 0.7.0 sends the
// header only for a busy denial, and its file for nginx reads it under this name.
const bodyHeader = "X-Ratelimit-Busy"

var grpcType = regexp.MustCompile(`^application/grpc($|[+;])`)

// isGRPC reports whether the visitor has made a gRPC call. Proxies give its denial the status 200, which a cache
// could keep for other visitors if the method were GET.
func isGRPC(e Envelope) bool {
	method, _ := e.Header(ForwardedMethod)
	contentType, _ := e.Header("Content-Type")
	return method == http.MethodPost && grpcType.MatchString(contentType)
}

// writeDenial writes the whole response with the given status. A gRPC call keeps that status too, because
// 200 would allow it.
func writeDenial(w http.ResponseWriter, e Envelope, problem httprate.Problem, status int) {
	if status != problem.Status {
		w.Header().Set(bodyHeader, string(problem.JSON()))
	}
	if isGRPC(e) {
		w.Header().Set("Content-Type", "application/grpc")
		w.Header().Set("Grpc-Status", "8") // RESOURCE_EXHAUSTED
		w.Header().Set("Grpc-Message", problem.Title+". "+problem.Detail)
		w.WriteHeader(status)
		return
	}
	problem.Status = status
	problem.Write(w)
}
