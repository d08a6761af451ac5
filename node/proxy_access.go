package node

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"strings"

	"github.com/rlserver/rlserver/ops/acl"
	"github.com/rlserver/rlserver/proxy/access"
	"github.com/rlserver/rlserver/report/activity"
)

// basicAuth checks the callers of an HTTP or gRPC listener against the users of Redis clients. It
// caches nothing, so reloaded users apply to the next request.
type basicAuth struct {
	users     func() *acl.Users
	anonymous bool // --anonymous-proxies
	succeeded func(remoteAddr func() string)
	failed    func(user, addr string)
	spare     spareObserver
}

// maxLoggedName is the maximum length in bytes of the user name in the log of a failed login.
const maxLoggedName = 64

// check implements access.Func.
func (a basicAuth) check(authorization string, remoteAddr func() string) (access.User, error) {
	users := a.users()
	user := users.Initial()
	open := user != nil && caller{user}.decides()
	switch {
	case a.anonymous && authorization == "" && !open:
		a.succeeded(remoteAddr)
		return anonymousProxy{}, nil
	case user != nil && authorization == "":
	case !open:
		var err error
		if user, err = a.login(users, authorization, remoteAddr); err != nil {
			return nil, err
		}
	case users.HasCommandRules():
		// A user may have other commands than default. But the header may also be a visitor's own,
		// so a wrong one is no error.
		if name, password, ok := parseBasic(authorization); ok {
			named, _ := users.Authenticate(name, password)
			user = cmp.Or(named, user)
		}
	}
	a.succeeded(remoteAddr)
	if user.UsedSpare() {
		a.spare(user, remoteAddr())
	}
	if !open && !(caller{user}).decides() {
		reason := access.Reason{User: user.Name, Why: access.NoDecide}
		return nil, reason.Errorf("%w: Authorization: the user %q lacks @decide", access.ErrForbidden, user.Name)
	}
	return caller{user}, nil
}

// login returns the user that an Authorization header names.
func (a basicAuth) login(users *acl.Users, authorization string, remoteAddr func() string) (*acl.User, error) {
	name, password, ok := parseBasic(authorization)
	if !ok {
		reason := access.Reason{Why: access.NoPassword}
		return nil, reason.Errorf("%w: Authorization must be Basic, with user:password in base64", access.ErrUnauthenticated)
	}
	user, ok := users.Authenticate(name, password)
	if !ok {
		a.failed(string(name[:min(len(name), maxLoggedName)]), remoteAddr())
		reason := failedLogin(users, string(name))
		return nil, reason.Errorf("%w: Authorization: wrong user or password, or the user is disabled", access.ErrUnauthenticated)
	}
	return user, nil
}

// caller implements access.User. It has one pointer, so that it becomes an interface without an allocation.
type caller struct{ user *acl.User }

// Name implements access.User.
func (c caller) Name() string { return c.user.Name }

// Reaches implements access.User.
func (c caller) Reaches(key []byte) bool { return c.user.Reaches(key) }

// Runs implements access.User.
func (c caller) Runs(command string) bool {
	if allowed, ok := c.user.CommandRule(command); ok {
		return allowed
	}
	return c.user.Runs(acl.CategoryDecide)
}

func (c caller) decides() bool {
	return c.Runs(access.Check) || c.Runs(access.Allow) || c.Runs(access.Usage) || c.Runs(access.Refund)
}

// anonymousProxy is a caller without a password that --anonymous-proxies admits. It may only ask the policies
// and Envoy's domains, so it cannot refund or choose a limit.
type anonymousProxy struct{}

// Name implements access.User. No user of an ACL file has a space in its name.
func (anonymousProxy) Name() string { return "anonymous proxy" }

// Reaches implements access.User.
func (anonymousProxy) Reaches([]byte) bool { return true }

// Runs implements access.User.
func (anonymousProxy) Runs(command string) bool { return command == access.Check }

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
		name = []byte(acl.UserDefault)
	}
	return name, password, ok
}

func opennessOf(users *acl.Users) activity.Openness {
	switch {
	case users.Protected():
		return activity.OpenForNothing
	case users.Initial().Runs(acl.CategoryAdmin):
		return activity.OpenForChanges
	}
	return activity.OpenForUse
}
