package node

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"strings"

	"github.com/rlserver/rlserver/commands"
	"github.com/rlserver/rlserver/internal/access"
)

// basicAuth checks the callers of an HTTP or gRPC listener against the users of Redis clients. It
// caches nothing, so reloaded users apply to the next request.
type basicAuth struct {
	users     func() *commands.Users
	succeeded func(remoteAddr func() string)
	failed    func(user, addr string)
}

// maxLoggedName is the maximum length in bytes of the user name in the log of a failed login.
const maxLoggedName = 64

// check implements access.Func.
func (a basicAuth) check(authorization string, remoteAddr func() string) (access.User, error) {
	users := a.users()
	user := users.Initial()
	// If the default user needs no password but cannot decide, a caller can still name another user.
	if user == nil || !user.Runs(commands.CategoryDecide) && authorization != "" {
		name, password, ok := parseBasic(authorization)
		if !ok {
			return nil, fmt.Errorf("%w: Authorization must be Basic, with user:password in base64", access.ErrUnauthenticated)
		}
		if user, ok = users.Authenticate(name, password); !ok {
			a.failed(string(name[:min(len(name), maxLoggedName)]), remoteAddr())
			return nil, fmt.Errorf("%w: Authorization: wrong user or password, or the user is disabled", access.ErrUnauthenticated)
		}
	}
	a.succeeded(remoteAddr)
	if !user.Runs(commands.CategoryDecide) {
		return nil, fmt.Errorf("%w: Authorization: the user %q lacks @decide", access.ErrForbidden, user.Name)
	}
	return user, nil
}

// parseBasic reads the value of an Authorization header. An empty name means the default user, as
// in a Redis URL.
func parseBasic(authorization string) (name, password []byte, ok bool) {
	scheme, encoded, _ := strings.Cut(authorization, " ")
	if !strings.EqualFold(scheme, "Basic") {
		return nil, nil, false
	}
	decoded, err := base64.StdEncoding.DecodeString(strings.TrimSpace(encoded))
	if err != nil {
		return nil, nil, false
	}
	name, password, ok = bytes.Cut(decoded, []byte(":"))
	if len(name) == 0 {
		name = []byte(commands.UserDefault)
	}
	return name, password, ok
}
