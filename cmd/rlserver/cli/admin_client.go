package cli

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/pflag"

	"github.com/rlserver/rlserver/node/config"
)

// adminPasswordVariable is read if config.CommandPasswordVariable is not set. A server takes it for the
// password of its user admin.
const adminPasswordVariable = "RLSERVER_ADMIN_PASSWORD"

const adminPort = "8379"

// adminClient connects to the admin HTTP server of a running node.
type adminClient struct {
	url          string
	user         string
	passwordFile string
	tls          config.TLSFlags
	timeout      time.Duration

	urls         []*url.URL // --url
	server       *url.URL   // the one in use; see choose
	passwordFrom string     // its flag or variable, for messages
	password     string     // without one, requests carry no credentials
	http         *http.Client
	call         *call
	rights       string // what the user needs, for messages

	batch string // if not empty, the history lists all writing requests as one change

	answered bool // the server has answered a request, so --url is right
	unknown  bool // a change may have been made without a confirmation
}

func (r *adminClient) flags(fs *pflag.FlagSet) {
	r.timeout = 10 * time.Second
	fs.StringVar(&r.url, "url", "http://127.0.0.1:"+adminPort, "`URL` or host:port of the server's --admin-addr; use https:// "+
		"if the server has --admin-tls; of several, separated by commas, the first that is ready is used")
	fs.StringVar(&r.user, "user", "admin", "user `name`; sent only with a password")
	fs.StringVar(&r.passwordFile, "password-file", "", "`file` whose first line is the user's password, which otherwise is $"+config.CommandPasswordVariable)
	r.tls.Register(fs)
	for _, name := range flagsWithVariables() {
		fs.Lookup(name).Usage += "; also set by $" + variableOf(name)
	}
	fs.Var(config.Duration(&r.timeout), "timeout",
		"maximum `time` to wait for each response; unless set, 1m for a change")
}

// open validates all flags, reads the password and certificate files, and creates the HTTP client.
// It sends no request.
func (r *adminClient) open(c *call, rights string) error {
	r.call, r.rights = c, rights
	err1 := r.readLogin()
	err2 := r.readURLs()
	var err3 error
	if r.timeout <= 0 {
		err3 = fmt.Errorf("--timeout must be more than 0, got %s", r.timeout)
	}
	security, err4 := r.tls.ClientConfig()
	if err := errors.Join(err1, err2, err3, err4); err != nil {
		return err
	}
	if len(r.urls) == 1 {
		r.server = r.urls[0]
	}
	r.http = &http.Client{
		Transport: &http.Transport{
			DialContext:     c.Dial,
			TLSClientConfig: security,
			// Let the server reject a request before the body is uploaded.
			ExpectContinueTimeout: 3 * time.Second,
		},
		CheckRedirect: followNoRedirect,
	}
	return nil
}

func followNoRedirect(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }

// readURLs sets r.urls. It refuses any that does not fit the password and the certificates.
func (r *adminClient) readURLs() error {
	if strings.Contains(r.url, "@") { // before the split, because a password may have a comma
		return errors.New("--url must not have a user or a password: use --user and --password-file")
	}
	// An http:// on the command line wins over certificates in the environment.
	needsTLS := r.tls.IsSet() && (!r.call.isSet("url") || slices.ContainsFunc([]string{"ca", "cert", "key"}, r.call.isSet))
	for text := range strings.SplitSeq(r.url, ",") {
		target, err := r.parseURL(strings.TrimSpace(text))
		switch {
		case err != nil:
			return err
		case target.Scheme == "http" && needsTLS:
			return fmt.Errorf("--ca, --cert and --key need a --url that begins with https://, got %q", target)
		case target.Scheme == "http" && r.sendsPasswordAway(target):
			return fmt.Errorf("the password is not sent to %s without encryption: use https (--admin-tls on the "+
				"server) or a tunnel to 127.0.0.1 as --url, or run this command on that machine", target.Host)
		}
		r.urls = append(r.urls, target)
	}
	return nil
}

// beginBatch makes the following writing requests one change in the history.
func (r *adminClient) beginBatch() {
	var id [16]byte
	_, _ = rand.Read(id[:]) // it never fails
	r.batch = hex.EncodeToString(id[:])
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

func isWebURL(u *url.URL) bool {
	hasWebScheme := u.Scheme == "http" || u.Scheme == "https"
	return hasWebScheme && u.Hostname() != ""
}

// parseURL reads one value of --url. An address without a scheme gets the default port if it has none, and gets
// https if the certificates or the password would rule out http.
func (r *adminClient) parseURL(text string) (*url.URL, error) {
	whole, hasScheme := text, strings.Contains(text, "://")
	if !hasScheme {
		whole = "http://" + text
	}
	invalid := fmt.Errorf("--url must be http://host:port, https://host:port or host:port, got %q", text)
	target, err := url.Parse(whole)
	switch {
	case err != nil || !isWebURL(target) || target.RawQuery != "" || target.Fragment != "":
		return nil, invalid
	case hasScheme:
		return target, nil
	case len(target.Path) > 1: // a mistyped scheme, as in http:/node1
		return nil, invalid
	}
	target.Host = net.JoinHostPort(target.Hostname(), cmp.Or(target.Port(), adminPort))
	if r.tls.IsSet() || r.sendsPasswordAway(target) {
		target.Scheme = "https"
	}
	return target, nil
}

func (r *adminClient) sendsPasswordAway(to *url.URL) bool {
	return r.password != "" && !onThisMachine(to.Hostname())
}

// readPassword returns the password, or "" without one, and the flag or variable that has it. It reads the
// server's variable ofServer only if that of the subcommands is not set.
func (c *call) readPassword(ofServer string) (password, from string, err error) {
	if c.server.passwordFile != "" {
		passwords, warnings, err := config.ReadSecrets(c.server.passwordFile)
		c.warn("--password-file: ", warnings)
		if err != nil {
			return "", "", fmt.Errorf("--password-file: %w", err)
		}
		return passwords[0], "--password-file", nil
	}
	for _, variable := range []string{config.CommandPasswordVariable, ofServer} {
		if text := c.getenv(variable); text != "" {
			password, err = config.ParsePassword(text, variable)
			return password, variable, err
		}
	}
	return "", "", nil
}

func (r *adminClient) readLogin() (err error) {
	if r.password, r.passwordFrom, err = r.call.readPassword(adminPasswordVariable); err != nil {
		return err
	}
	if r.user == "" || strings.Contains(r.user, ":") {
		return fmt.Errorf("--user must be a name without a colon, got %q", r.user)
	}
	if r.call.isGiven("user") && r.password == "" {
		return fmt.Errorf("--user needs a password: --password-file, or %s in the environment", config.CommandPasswordVariable)
	}
	return nil
}

const (
	headStart = 250 * time.Millisecond // of each URL over the next
	readyWait = time.Second            // for a ready node, once all were asked and one has answered
)

// probe is the answer of one of adminClient.urls to /readyz.
type probe struct {
	index int
	ready bool
	err   error // nil if a node has answered
}

// choose sets r.server to the first node that is ready, or else to one that answers, because status must work in
// a broken cluster. The command then stays with that node, so that no change goes to two nodes.
func (r *adminClient) choose(ctx context.Context) error {
	if r.server != nil {
		return nil
	}
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	answers := make(chan probe, len(r.urls))
	failures := make([]error, len(r.urls))
	for asked, answered := 0, 0; answered < len(r.urls); {
		var next, giveUp <-chan time.Time
		if index := asked; index < len(r.urls) {
			running.Go(func() {
				ready, err := r.isReady(ctx, r.urls[index])
				answers <- probe{index, ready, err}
			})
			asked++
			next = time.After(headStart)
		} else if r.server != nil {
			giveUp = time.After(readyWait)
		}
		select {
		case <-next:
		case <-giveUp:
			return nil
		case p := <-answers:
			answered++
			if p.ready {
				r.server = r.urls[p.index]
				return nil
			}
			if failures[p.index] = p.err; p.err == nil {
				r.server = cmp.Or(r.server, r.urls[p.index])
			}
		}
	}
	if r.server == nil {
		return fmt.Errorf("no node of --url can be asked:\n%w", errors.Join(failures...))
	}
	return nil
}

// isReady asks without the password.
func (r *adminClient) isReady(ctx context.Context, server *url.URL) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, r.timeout)
	defer cancel()
	endpoint := server.JoinPath("/readyz").String()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, endpoint, http.NoBody)
	if err != nil {
		return false, err
	}
	response, err := r.http.Do(req)
	if err != nil {
		return false, r.transportError(endpoint, err)
	}
	defer response.Body.Close() //nolint:errcheck // it was only read
	if response.StatusCode != http.StatusOK && response.StatusCode != http.StatusServiceUnavailable {
		return false, r.statusError(endpoint, response)
	}
	return response.StatusCode == http.StatusOK, nil
}
