package cli

import (
	"errors"
	"flag"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/rlserver/rlserver/internal/config"
)

// adminPasswordVariable is the environment variable with the admin password. The server reads the
// same one.
const adminPasswordVariable = "RLSERVER_ADMIN_PASSWORD"

// resource is a set that the admin HTTP server can replace and export.
type resource struct {
	path   string
	items  string // what the set holds, for messages
	rights string // the ACL categories that its commands need, for messages
}

const applyRights = "apply needs the ACL category @admin, export needs @read"

func policiesResource() resource { return resource{"/v1/policies", "policies", applyRights} }
func envoyResource() resource    { return resource{"/v1/envoy", "domains", applyRights} }

// adminClient connects to the admin HTTP server of a running node.
type adminClient struct {
	resource  resource
	ifUnknown string // the advice after an unknown outcome; by default, that for an apply command

	url          string
	user         string
	passwordFile string
	tls          config.TLSFlags
	timeout      time.Duration

	server    *url.URL // --url
	endpoint  string   // the URL of the resource
	passwords []string // the forms to try; without any, requests carry no credentials
	http      *http.Client
}

func (r *adminClient) flags(fs *flag.FlagSet) {
	r.timeout = 10 * time.Second
	fs.StringVar(&r.url, "url", "http://127.0.0.1:8379", "`URL` of the server's --admin-addr; use https:// if the "+
		"server has --admin-tls")
	fs.StringVar(&r.user, "user", "admin", "user `name`; sent only with a password")
	fs.StringVar(&r.passwordFile, "password-file", "", "`file` whose first line is the user's password (default: $"+adminPasswordVariable+")")
	r.tls.Register(fs)
	fs.Var((*config.Duration)(&r.timeout), "timeout", "maximum `time` to wait for each response")
}

// open validates all flags, reads the password and certificate files, and creates the HTTP client.
// It sends no request.
func (r *adminClient) open(fs *flag.FlagSet, sh shell) error {
	target, err1 := parseAdminURL(r.url)
	err2 := r.readPassword(fs, sh.getenv)
	var err3 error
	if r.timeout <= 0 {
		err3 = fmt.Errorf("--timeout must be more than 0, got %s", r.timeout)
	}
	security, err4 := r.tls.ClientConfig()
	if err := errors.Join(err1, err2, err3, err4); err != nil {
		return err
	}
	switch {
	case target.Scheme == "http" && r.tls.IsSet():
		return errors.New("--ca, --cert and --key need a --url that begins with https://")
	case target.Scheme == "http" && len(r.passwords) > 0 && !onThisMachine(target.Hostname()):
		return fmt.Errorf("the password is not sent to %s without encryption: use https (--admin-tls on the "+
			"server) or a tunnel to 127.0.0.1, or run this command on that machine", target.Host)
	}
	r.server = target
	r.endpoint = target.JoinPath(r.resource.path).String()
	r.http = &http.Client{
		Transport: &http.Transport{
			DialContext:     sh.dial,
			TLSClientConfig: security,
			// Let the server reject a request before the body is uploaded.
			ExpectContinueTimeout: 3 * time.Second,
		},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	return nil
}

// at returns a client for another route of the same server, with the same connections. path is
// already escaped.
func (r *adminClient) at(path string) *adminClient {
	other := *r
	other.endpoint = r.server.JoinPath(path).String()
	return &other
}

// onThisMachine reports whether host is a loopback address or an address of a local interface.
func onThisMachine(host string) bool {
	own, _ := net.InterfaceAddrs() // after an error, only loopback addresses count as local
	return config.IsLoopback(host) || slices.ContainsFunc(own, func(a net.Addr) bool {
		address, _, _ := strings.Cut(a.String(), "/")
		return address == host
	})
}

func (r *adminClient) close() { r.http.CloseIdleConnections() }

// parseAdminURL validates --url. Its errors never quote a URL that may contain a password.
func parseAdminURL(text string) (*url.URL, error) {
	target, err := url.Parse(text)
	switch {
	case strings.Contains(text, "@"):
		return nil, errors.New("--url must not have a user or a password: use --user and --password-file")
	case err != nil || target.Scheme != "http" && target.Scheme != "https" || target.Hostname() == "" || target.RawQuery != "" || target.Fragment != "":
		return nil, fmt.Errorf("--url must be http://host:port or https://host:port, got %q", text)
	}
	return target, nil
}

func (r *adminClient) readPassword(fs *flag.FlagSet, getenv func(string) string) (err error) {
	if r.passwordFile != "" {
		r.passwords = make([]string, 1)
		r.passwords[0], err = config.ReadSecret(r.passwordFile)
	} else if text := getenv(adminPasswordVariable); text != "" {
		r.passwords = config.PasswordForms(text)
		err = config.CheckSecret(r.passwords[0], adminPasswordVariable)
	}
	if err != nil {
		return err
	}
	if r.user == "" || strings.Contains(r.user, ":") {
		return fmt.Errorf("--user must be a name without a colon, got %q", r.user)
	}
	if isSet(fs, "user") && len(r.passwords) == 0 {
		return fmt.Errorf("--user needs a password: --password-file, or %s in the environment", adminPasswordVariable)
	}
	return nil
}

// isSet reports whether a flag was on the command line.
func isSet(fs *flag.FlagSet, name string) (set bool) {
	fs.Visit(func(f *flag.Flag) { set = set || f.Name == name })
	return set
}
