package setup

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/netip"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/rlserver/rlserver/internal/base/address"
	"github.com/rlserver/rlserver/node/config"
	"github.com/rlserver/rlserver/proxy/forwardauth"
)

// Check holds the flags that say how the proxy asks about a request, by their names. --attr org=X has the name attr.org.
type Check map[string]string

// update applies the flags of a run, of which an empty one is unset, and validates the result.
func (c Check) update(given Check, proxy string) error {
	inUse := c.claimParameter()
	for _, name := range slices.Sorted(maps.Keys(given)) {
		if c[name] = given[name]; c[name] == "" {
			delete(c, name)
		} else if err := checkFlag(name, c[name], proxy); err != nil {
			return fmt.Errorf("--%s %w, got %q", strings.Replace(name, ".", " ", 1), err, c[name])
		}
	}
	tokens := config.Tokens{Keys: c["jwks"], Issuer: c["jwt-issuer"], Audience: c["jwt-audience"]}
	if err := tokens.Check(); err != nil {
		return err
	}
	if c.AddressHeader() != "" && c["trusted"] == "" {
		return errors.New("--address-header needs --trusted, the networks of the load balancers that write that header")
	}
	if inUse != "" && tokens.Keys == "" { // the nodes would refuse the checks of a proxy that still has its old files
		return fmt.Errorf("the proxy still asks with %s. Before you unset --jwks, give --client address, "+
			"unset each --tier and --attr with jwt:, deploy that, and restart any Envoy", inUse)
	}
	if parameter := c.claimParameter(); parameter != "" && tokens.Keys == "" {
		return fmt.Errorf("%s needs --jwks, --jwt-issuer and --jwt-audience", parameter)
	}
	if _, err := c.LoginHeader(); err != nil {
		return fmt.Errorf("the flags give parameters that rlserver would refuse: %w", err)
	}
	return nil
}

// claimParameter returns one of the parameters that read a token, or "".
func (c Check) claimParameter() string {
	for name, value := range c.params() {
		if strings.HasPrefix(value, "jwt:") {
			return name + "=" + value
		}
	}
	return ""
}

// checkFlag has the rules that the server does not know.
func checkFlag(name, value, proxy string) error {
	// nginx drops a header with an underscore, and Traefik needs a line for each spelling of the hyphens.
	isHeader := regexp.MustCompile(`(?i)^[a-z0-9]+(-[a-z0-9]+){0,5}$`).MatchString(value)
	isReserved := regexp.MustCompile(`(?i)^(host|connection|upgrade|content-length|transfer-encoding|` +
		`x-forwarded-(for|host|method|uri)|(x-)?proxy-authorization)$`).MatchString(value)
	hasMoreThanAddress := strings.EqualFold(value, "Forwarded") || strings.EqualFold(value, "CloudFront-Viewer-Address")
	switch namesHeader := strings.HasSuffix(name, "-header") && !strings.HasPrefix(name, "attr."); {
	case proxy == noProxy && !strings.HasPrefix(name, "jw"):
		return errors.New("needs --proxy nginx, caddy, traefik or envoy")
	case strings.ContainsFunc(name+value, func(r rune) bool { return !strconv.IsPrint(r) || r == '\ufffd' }):
		return errors.New("must be printable text")
	case namesHeader && (!isHeader || isReserved):
		return errors.New("must name a header that the proxy does not set itself, in letters, digits and up to 5 hyphens")
	case name == "address-header" && hasMoreThanAddress && proxy != caddy:
		return errors.New("must name a header with nothing but an address, which the proxy's own limits can read. " +
			"Without this flag, they read X-Forwarded-For")
	case name == "ceiling" && !regexp.MustCompile(`^[1-9]\d{0,5}$`).MatchString(value):
		return errors.New("must be a number from 1 to 999999")
	case name == "jwks" && !strings.Contains(value, "://") && !path.IsAbs(value):
		return errors.New("must be a URL, or an absolute path on the machines")
	case strings.HasPrefix(value, "header:"):
		return errors.New("takes jwt:CLAIM or text:VALUE, because a visitor can choose every header")
	}
	return nil
}

// params returns the parameters of forward-auth.
func (c Check) params() map[string]string {
	params := map[string]string{"client": "address", "api_key": "header:" + c.KeyHeader()}
	if c["jwks"] != "" {
		params["client"] = "jwt:sub"
	}
	if c.AddressHeader() != "" {
		params["address"] = "header:" + c.AddressHeader()
	}
	for name, value := range c {
		if name == "client" || name == "tier" || name == "trusted" || strings.HasPrefix(name, "attr.") {
			params[name] = value
		}
	}
	return params
}

// query escapes every character that means something in the files of nginx, Caddy or Traefik. The client comes first.
func query(params map[string]string) string {
	others := url.Values{}
	for name, value := range params {
		others.Set(name, value)
	}
	others.Del("client")
	text := "client=" + url.QueryEscape(params["client"]) + "&" + others.Encode()
	return strings.NewReplacer("%3A", ":", "%2F", "/", "%2C", ",").Replace(text)
}

// KeyHeader returns the header with the API key.
func (c Check) KeyHeader() string {
	return http.CanonicalHeaderKey(cmp.Or(c["api-key-header"], "X-Api-Key"))
}

// AddressHeader returns the header in which a trusted balancer names only the visitor, or "".
func (c Check) AddressHeader() string { return c["address-header"] }

// FailsClosed reports whether the proxy refuses requests while rlserver is unavailable.
func (c Check) FailsClosed() bool { return c["fail-closed"] != "" }

// Ceiling returns how many unchecked requests an address may send in a second.
func (c Check) Ceiling() string { return cmp.Or(c["ceiling"], "10") }

// Trusted returns the networks of the balancers, each once.
func (c Check) Trusted() []netip.Prefix {
	networks, _, _ := address.AppendRanges(nil, c["trusted"]) // update has refused a bad one
	slices.SortFunc(networks, netip.Prefix.Compare)
	return slices.Compact(networks)
}

// LoginHeader returns the header with the proxy's own login.
func (c Check) LoginHeader() (string, error) { return forwardauth.LoginHeader(query(c.params())) }

// Headers returns the visitor's headers with an API key or a token.
func (c Check) Headers() []string {
	if login, _ := c.LoginHeader(); login == forwardauth.ProxyLogin {
		return slices.Compact([]string{c.KeyHeader(), "Authorization"})
	}
	return []string{c.KeyHeader()}
}
