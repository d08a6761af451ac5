package setup

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/rlserver/rlserver/cluster/bus"
)

// The values of --proxy.
const (
	nginx   = "nginx"
	caddy   = "caddy"
	traefik = "traefik"
	envoy   = "envoy"
	noProxy = "none"
)

// The defaults of Site.
const (
	DefaultListen = "0.0.0.0:8080"
	DefaultApp    = "127.0.0.1:9000"
)

const noMajority = "two nodes have no majority once either fails"

// Choices are the arguments that later runs remember.
type Choices struct {
	Hosts []string `json:"hosts"`
	Proxy string   `json:"proxy"`
	Check Check    `json:"check,omitempty"`
	Site

	// These are for the script deploy.
	ProxyHosts []string `json:"proxy_hosts,omitempty"`
	SSHUser    string   `json:"ssh_user,omitempty"`
}

// Site describes the API for Traefik and Envoy. nginx and Caddy have that in the user's own files.
type Site struct {
	Listen   string `json:"listen,omitempty"`
	App      string `json:"app,omitempty"`
	SiteCert string `json:"site_cert,omitempty"`
	SiteKey  string `json:"site_key,omitempty"`
}

// update applies the arguments of a run, and validates the result.
func (c *Choices) update(given Choices, remove string) error {
	if err := c.updateHosts(given.Hosts, remove); err != nil {
		return err
	}
	c.Proxy = cmp.Or(given.Proxy, c.Proxy, noProxy)
	if err := c.updateLogins(given); err != nil {
		return err
	}
	if c.Check == nil {
		c.Check = Check{}
	}
	if err := c.Check.update(given.Check, c.Proxy); err != nil {
		return err
	}
	switch c.Proxy {
	case traefik, envoy:
		return c.Site.update(given.Site)
	case nginx, caddy, noProxy:
		if given.Site != (Site{}) {
			return fmt.Errorf("--listen, --app, --site-cert and --site-key need --proxy traefik or envoy, got %s. "+
				"With nginx and Caddy, your own site has these settings", c.Proxy)
		}
		return nil
	default:
		return fmt.Errorf("--proxy must be nginx, caddy, traefik, envoy or none, got %q", c.Proxy)
	}
}

func (c *Choices) updateLogins(given Choices) error {
	c.SSHUser = cmp.Or(given.SSHUser, c.SSHUser)
	if !regexp.MustCompile(`^(\w[\w.@-]*)?$`).MatchString(c.SSHUser) {
		return fmt.Errorf("--ssh-user must be the name of a login, such as root or ubuntu, got %q", c.SSHUser)
	}
	if given.ProxyHosts == nil {
		return nil
	}
	if c.Proxy == noProxy {
		return errors.New("--proxy-hosts needs --proxy nginx, caddy, traefik or envoy")
	}
	c.ProxyHosts = nil
	for _, text := range given.ProxyHosts {
		host := canonical(text)
		if !isHost(host) {
			return fmt.Errorf("--proxy-hosts must be IP addresses or names without a port, with commas between them, got %q", text)
		}
		if !slices.Contains(c.ProxyHosts, host) {
			c.ProxyHosts = append(c.ProxyHosts, host)
		}
	}
	return nil
}

// warnings returns what the operator still has to do about the hosts, of which a run may have removed one.
func (c *Choices) warnings(removed string) (all []string) {
	if removed != "" {
		all = append(all, "the node stays in the cluster unless you run rlserver cluster remove "+folderOf(removed)+". Then delete its folder")
	}
	if slices.Contains(c.ProxyHosts, canonical(removed)) {
		all = append(all, removed+" is still one of the proxy's machines. --proxy-hosts replaces their list")
	}
	if len(c.Hosts) == 2 {
		all = append(all, "add a third host soon: "+noMajority)
	}
	return all
}

func (c *Choices) updateHosts(added []string, remove string) error {
	var hosts []string
	for _, list := range [][]string{c.Hosts, added} {
		seen := map[string]bool{}
		for _, text := range list {
			host := canonical(text)
			// A host of an earlier run may keep the name appFolder. The files of the two folders have no conflict.
			takesAppFolder := host == appFolder && !slices.Contains(c.Hosts, host)
			switch {
			case !isHost(host):
				return fmt.Errorf("a HOST must be one machine's IP address or a name of up to %d characters, without a port, got %q", bus.MaxName, text)
			case host == operatorFolder, host == proxyFolder, takesAppFolder:
				return fmt.Errorf("the host %q has the name of another folder: give its full name or its address", text)
			case seen[host]:
				return fmt.Errorf("the host %q is named twice: each node needs a machine of its own", text)
			case !slices.Contains(hosts, host):
				hosts = append(hosts, host)
			}
			seen[host] = true
		}
	}
	if remove != "" {
		i := slices.Index(hosts, canonical(remove))
		if i < 0 {
			return fmt.Errorf("--remove must be one of the hosts %q, got %q", hosts, remove)
		}
		hosts = slices.Delete(hosts, i, i+1)
	}
	switch {
	case len(hosts) == 0:
		return errors.New("want one HOST, or three and more")
	case len(hosts) == 2 && len(c.Hosts) < 2: // three may shrink to two, because a machine can die
		return fmt.Errorf("want one HOST, or three and more, got %s and %s: %s", hosts[0], hosts[1], noMajority)
	}
	c.Hosts = hosts
	return nil
}

func (s *Site) update(given Site) error {
	s.Listen = cmp.Or(given.Listen, s.Listen, DefaultListen)
	s.App = cmp.Or(given.App, s.App, DefaultApp)
	s.SiteCert = cmp.Or(given.SiteCert, s.SiteCert)
	s.SiteKey = cmp.Or(given.SiteKey, s.SiteKey)
	if listen, err := netip.ParseAddrPort(s.Listen); err != nil || listen.Port() == 0 || listen.Addr().Zone() != "" {
		return fmt.Errorf("--listen must be an IP address and a port, such as %s, got %q", DefaultListen, s.Listen)
	}
	if !isHost(strings.ToLower(hostOf(s.App))) || portOf(s.App) == 0 {
		return fmt.Errorf("--app must be a host and a port, such as %s, got %q", DefaultApp, s.App)
	}
	if s.SiteCert+s.SiteKey != "" && (!path.IsAbs(s.SiteCert) || !path.IsAbs(s.SiteKey)) {
		return fmt.Errorf("--site-cert and --site-key must both be absolute paths on the proxy's machine, got %q and %q", s.SiteCert, s.SiteKey)
	}
	return nil
}

// canonical returns the one spelling that the files use for a host.
func canonical(host string) string {
	if ip, err := netip.ParseAddr(strings.Trim(host, "[]")); err == nil {
		return ip.Unmap().String()
	}
	return strings.TrimSuffix(strings.ToLower(host), ".")
}

// isHost reports whether a canonical host can be one machine. A name that ends in a number is a mistyped address.
func isHost(host string) bool {
	if ip, err := netip.ParseAddr(host); err == nil {
		return (ip.IsLoopback() || ip.IsGlobalUnicast()) && ip.Zone() == ""
	}
	const label = `[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?`
	return len(host) <= bus.MaxName && regexp.MustCompile(`^(`+label+`\.)*`+label+`$`).MatchString(host) &&
		!regexp.MustCompile(`(^|\.)[0-9]+$`).MatchString(host)
}

func isName(host string) bool { return net.ParseIP(host) == nil }

// folderOf returns the name of a host's folder and node. scp and Windows do not allow a colon in it.
func folderOf(host string) string { return strings.ReplaceAll(canonical(host), ":", "_") }

func joinAddr(host string, port int) string { return net.JoinHostPort(host, strconv.Itoa(port)) }

// hostOf returns "" for an invalid address.
func hostOf(addr string) string {
	host, _, _ := net.SplitHostPort(addr)
	return host
}

// portOf returns 0 for an invalid address.
func portOf(addr string) uint64 {
	_, text, _ := net.SplitHostPort(addr)
	port, err := strconv.ParseUint(text, 10, 16)
	if err != nil {
		return 0
	}
	return port
}
