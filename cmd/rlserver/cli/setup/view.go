package setup

import (
	"embed"
	"encoding/base64"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"text/template"

	"github.com/rlserver/rlserver/node/config"
)

//go:embed templates
var templates embed.FS

// gatewayAddr is where a proxy asks its gateway.
const gatewayAddr = "127.0.0.1:9378"

// view is what the templates of one folder see.
type view struct {
	Choices

	ID      string
	Users   []user
	Rounds  rounds
	Example bool // the text is for examples/proxies, without TLS

	Name    string   // of the folder, and of its node
	Host    string   // empty unless the folder is a node's
	Dir     string   // where the files are when they are used
	Files   []string // without the script install
	Service string   // the unit of the node or gateway, if any
	Config  string   // the file with its settings
	Asked   []string // the addresses that the proxy asks
	Spares  []string // those that it asks while its gateway fails

	Balanced  bool   // see Sides
	Directive string // see With
}

// machines returns the views of the nodes and of the proxy.
func (v view) machines() (all []view) {
	for _, host := range v.Hosts {
		all = append(all, v.node(host))
	}
	if v.Proxy != noProxy {
		all = append(all, v.proxy())
	}
	return all
}

func (v view) node(host string) view {
	v.Name, v.Host, v.Dir = folderOf(host), host, "/etc/rlserver"
	v.Service, v.Config = "rlserver", "rlserver.conf"
	v.Files = []string{v.Config, "users.acl", "cluster.secret", "gateway.secret", caCert, nodeCert, nodeKey, "backup.env", "backup.secret"}
	return v
}

func (v view) proxy() view {
	v.Name, v.Dir = proxyFolder, "/etc/rlserver/proxy"
	switch v.Proxy {
	case nginx:
		v.Files = []string{
			"http.conf", "server.conf", "password.conf", "headers.conf", caCert,
			"fastcgi-headers.conf", "uwsgi-headers.conf", "scgi-headers.conf", "grpc-headers.conf",
		}
	case envoy:
		v.Files = []string{"envoy.yaml", caCert}
		for _, host := range slices.SortedFunc(slices.Values(v.Hosts), byNodeName) { // as the role of the home is passed on
			v.Asked = append(v.Asked, joinAddr(host, v.Ports().GRPC))
		}
	case caddy:
		v.Files = []string{"password.caddy", "ask.caddy", "check.caddy", "outage.caddy", caCert}
	case traefik:
		v.Files = []string{caCert, "traefik.yml", "password.yml", "dynamic.yml"}
	}
	if v.HasGateway() {
		v.Service, v.Config = "rlserver-gateway", "gateway.conf"
		v.Asked, v.Spares = []string{gatewayAddr}, v.Addrs(v.Ports().HTTP)
		v.Files = append(v.Files, v.Config, "users.acl", "gateway.secret")
		v.Users = []user{v.user("proxy"), v.user("monitor")}
	}
	return v
}

func byNodeName(a, b string) int { return strings.Compare(folderOf(a), folderOf(b)) }

func (v view) user(name string) user {
	return v.Users[slices.IndexFunc(v.Users, func(u user) bool { return u.Name == name })]
}

// Addrs returns the nodes' addresses with a port.
func (v view) Addrs(port int) (addrs []string) {
	for _, host := range v.Hosts {
		addrs = append(addrs, joinAddr(host, port))
	}
	return addrs
}

type ports struct{ Redis, Admin, HTTP, GRPC, Bus int }

// Ports returns the ports of every node.
func (view) Ports() ports { return ports{7379, 8379, 9379, 10379, 17379} }

// SharedName returns the name in every node's certificate.
func (view) SharedName() string { return sharedName }

// HasGateway reports whether the proxy asks a gateway on its machine.
func (v view) HasGateway() bool { return v.Proxy != envoy && v.Proxy != noProxy }

// AsksOne reports whether Envoy asks only one node while that is healthy. A larger cluster is meant to share the load.
func (v view) AsksOne() bool { return len(v.Asked) <= 3 }

// HasNames reports whether any host is a name.
func (v view) HasNames() bool { return slices.ContainsFunc(v.Hosts, isName) }

// DeployOrder returns the hosts, and those with a proxy last, because a new package also restarts their gateways.
func (v view) DeployOrder() []string {
	var plain, withProxy []string
	for _, host := range v.Hosts {
		if slices.Contains(v.ProxyHosts, host) {
			withProxy = append(withProxy, host)
		} else {
			plain = append(plain, host)
		}
	}
	return append(plain, withProxy...)
}

// Mark returns the line by which the script install recognizes a machine's node. It must never change.
func (v view) Mark() string {
	return fmt.Sprintf("# The node %s of the cluster %s, from rlserver init. Keep this line.", v.Host, v.ID)
}

// Bind returns a listen address of the node. For a name, that is every address, because many machines
// resolve their own name to a loopback address.
func (v view) Bind(port int) string {
	if isName(v.Host) && !config.IsLoopback(v.Host) {
		return joinAddr("", port)
	}
	return joinAddr(v.Host, port)
}

// Peers returns the nodes' bus addresses.
func (v view) Peers() string { return strings.Join(v.Addrs(v.Ports().Bus), ",") }

// URLs returns the nodes' admin addresses.
func (v view) URLs() string { return "https://" + strings.Join(v.Addrs(v.Ports().Admin), ",https://") }

// ProxyRights returns the end of the proxy's line in an ACL file.
func (v view) ProxyRights() string { return v.user("proxy").Rights }

// Password returns the proxy's password.
func (v view) Password() string { return v.user("proxy").passwords[0] }

// AppPassword returns the applications' password.
func (v view) AppPassword() string { return v.user("app").passwords[0] }

// AppURLs returns the nodes' Redis addresses as URLs with the applications' login. They need no quotes in a shell.
func (v view) AppURLs() string {
	password := strings.NewReplacer("+", "%20", "~", "%7E").Replace(url.QueryEscape(v.AppPassword()))
	prefix := "rediss://app:" + password + "@"
	return prefix + strings.Join(v.Addrs(v.Ports().Redis), ","+prefix)
}

// Basic returns the proxy's login for basic authentication.
func (v view) Basic() string {
	return base64.StdEncoding.EncodeToString([]byte("proxy:" + v.Password()))
}

// Params returns the parameters that the proxy sends.
func (v view) Params() map[string]string {
	params := v.Check.params()
	switch {
	case v.Proxy == nginx: // it finds the visitor's address itself
		delete(params, "trusted")
		delete(params, "address")
	case v.Proxy == envoy && v.Check["api-key-header"] == "" && !strings.HasPrefix(params["client"], "text:"):
		delete(params, "api_key") // the default of ext_authz also reads Authorization
	}
	return params
}

// Sides returns a view for the connections of visitors, and one for those of the trusted balancers, if any.
func (v view) Sides() []view {
	if len(v.Check.Trusted()) == 0 {
		return []view{v}
	}
	balanced := v
	balanced.Balanced = true
	return []view{v, balanced}
}

// With returns a view for lines of nginx with the given directive.
func (v view) With(directive string) view {
	v.Directive = directive
	return v
}

// spellings returns a header's name with each choice of hyphens and underscores, and first as it is.
func spellings(name string) (all []string) {
	first, rest, found := strings.Cut(name, "-")
	if !found {
		return []string{name}
	}
	for _, end := range spellings(rest) {
		all = append(all, first+"-"+end, first+"_"+end)
	}
	return all
}

// render executes the template with the given file name.
func (v view) render(name string) (string, error) {
	all, err := template.New("").Funcs(template.FuncMap{
		"part": v.part, "join": strings.Join, "quote": v.quoteYAML, "shell": quoteShell,
		"addr": joinAddr, "host": hostOf, "port": portOf, "isName": isName, "folder": folderOf,
		"query": query, "spellings": spellings, "split": strings.Split, "upper": strings.ToUpper,
		"variable": func(header string) string { return strings.ToLower(strings.ReplaceAll(header, "-", "_")) },
	}).ParseFS(templates, "templates/*/*")
	if err != nil {
		return "", err
	}
	var text strings.Builder
	err = all.ExecuteTemplate(&text, name, v)
	return text.String(), err
}

// part returns a file that a site would include, indented for an example that is a single file.
func (v view) part(name, indent string) (string, error) {
	text, err := v.render(name)
	return regexp.MustCompile(`(?m)^.`).ReplaceAllString(strings.TrimSpace(text), indent+"$0"), err
}

// quoteYAML leaves the plain values of the examples as they are.
func (v view) quoteYAML(text string) string {
	if v.Example {
		return text
	}
	return strconv.Quote(text)
}

func quoteShell(text string) string {
	if regexp.MustCompile(`^[\w/.,:-]+$`).MatchString(text) {
		return text
	}
	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}
