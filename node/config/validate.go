package config

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/rlserver/rlserver/ops/acl"
	"github.com/rlserver/rlserver/proxy/token"
	"github.com/rlserver/rlserver/resp"
)

// validate checks the settings and returns all mistakes in one error. It stores the secrets and
// certificates that it reads in c, so that the node uses exactly the contents that were checked.
// The lists of the checks may contain nil, which errors.Join drops.
func (c *Config) validate() error {
	errs := append(c.checkBounds(), c.checkSecrets()...)
	var err error
	c.userList, err = c.readUserList()
	errs = append(errs, err)
	errs = append(errs, c.checkListeners(c.userList.users)...)
	errs = append(errs, c.checkTLS()...)
	errs = append(errs, c.checkTokens())
	errs = append(errs, c.Cluster.validate(c.Addr)...)
	errs = append(errs, c.checkSameAddresses()...)
	return errors.Join(errs...)
}

// MinMemory is the minimum of --max-memory.
const MinMemory = 1 << 20

// minTimeout is the smallest nonzero --idle-timeout, --command-timeout or --write-timeout. Without
// a minimum, a typo such as 1ms for 1m would lock out all clients, including the operator.
const minTimeout = 100 * time.Millisecond

func (c *Config) checkBounds() (errs []error) {
	bad := func(format string, a ...any) { errs = append(errs, fmt.Errorf(format, a...)) }
	if c.MaxMemory < MinMemory {
		bad("--max-memory must be at least 1mb, got %s", FormatBytes(c.MaxMemory))
	}
	if c.SweepIdle < 0 {
		bad("--sweep-idle must not be negative, got %s", c.SweepIdle)
	}
	if c.MaxKey < 1 || c.MaxKey > 64<<10 {
		bad("--max-key must be 1 to 65536 bytes, got %d", c.MaxKey)
	}
	if c.maxLog < 1 || c.maxLog > 100_000_000 {
		bad("--max-log must be 1 to 100000000 units, got %d", c.maxLog)
	}
	if c.ShutdownDelay < 0 {
		bad("--shutdown-delay must not be negative, got %s", c.ShutdownDelay)
	}
	if c.DrainTimeout < 0 {
		bad("--drain-timeout must not be negative, got %s", c.DrainTimeout)
	}
	for _, timeout := range []struct {
		flag string
		time.Duration
	}{
		{"idle-timeout", c.idleTimeout},
		{"command-timeout", c.commandTimeout},
		{"write-timeout", c.writeTimeout},
		{"grpc-max-connection-age", c.GRPCMaxAge},
	} {
		if timeout.Duration > 0 && timeout.Duration < minTimeout {
			bad("--%s must be at least %s, got %s", timeout.flag, minTimeout, timeout.Duration)
		}
	}
	if c.LogFormat != "text" && c.LogFormat != "json" {
		bad("--log-format must be text or json, got %q", c.LogFormat)
	}
	sockets := c.Server(func() int64 { return 0 })
	sockets.Handler = struct{ resp.Handler }{}
	return append(errs, sockets.Validate())
}

// checkSecrets checks the password settings, but not the contents of their files. It
// refuses empty values, because an unset shell variable would leave the server open.
func (c *Config) checkSecrets() (errs []error) {
	bad := func(format string, a ...any) { errs = append(errs, fmt.Errorf(format, a...)) }
	for _, secret := range []struct {
		flag  string
		value *secretValue
	}{{"password", &c.password}, {"admin-password", &c.adminPassword}} {
		direct, fromFile := c.IsSet(secret.flag), c.IsSet(secret.flag+"-file")
		if direct && fromFile {
			bad("--%s and --%s-file cannot be combined", secret.flag, secret.flag)
		}
		if direct {
			_, err := ParsePassword(string(*secret.value), "--"+secret.flag)
			errs = append(errs, err)
		}
	}
	for _, name := range []string{"password-file", "admin-password-file", "acl-file"} {
		if c.IsSet(name) && c.flagSet.Lookup(name).Value.String() == "" {
			bad("--%s has no value; name a file or remove the setting", name)
		}
	}
	return errs
}

// checkListeners refuses listen addresses that are invalid, or that other machines could use
// without authentication. The server then does not start. This differs from Redis' protected mode,
// which listens and then rejects such clients.
func (c *Config) checkListeners(users *acl.Users) (errs []error) {
	if c.Addr+c.TLSAddr+c.HTTPAddr+c.GRPCAddr == "" && !c.embedded {
		errs = append(errs, errors.New("--addr and --tls-addr are both empty, as are --http-addr and --grpc-addr: no client could connect"))
	}
	if c.GRPCAddr != "" && c.embedded {
		errs = append(errs, errors.New("--grpc-addr is not a setting of an embedded server, which does not link gRPC: "+
			"run the rlserver command for Envoy"))
	}
	if c.AnonymousProxies && c.HTTPAddr+c.GRPCAddr == "" {
		errs = append(errs, errors.New("--anonymous-proxies needs --http-addr or --grpc-addr"))
	}
	mutual := c.tlsCA != ""
	for _, listener := range []struct {
		flag, addr, without string
		safe                bool // every client must present a certificate
	}{
		{"addr", c.Addr, "serve the network on --tls-addr with --tls-ca (client certificates)", false},
		{"tls-addr", c.TLSAddr, "ask for client certificates with --tls-ca", mutual},
		{"admin-addr", c.AdminAddr, "ask for client certificates with --admin-tls and --tls-ca", mutual && c.AdminTLS},
		{"http-addr", c.HTTPAddr, "ask for client certificates with --http-tls and --tls-ca", mutual && c.HTTPTLS},
		{"grpc-addr", c.GRPCAddr, "ask for client certificates with --grpc-tls and --tls-ca", mutual && c.GRPCTLS},
	} {
		if listener.addr == "" {
			continue
		}
		host, ok := hostOf(listener.addr)
		switch {
		case !ok:
			errs = append(errs, fmt.Errorf("--%s %q is not a valid host:port", listener.flag, listener.addr))
		case !IsLoopback(host) && !listener.safe && users != nil && !users.Protected():
			errs = append(errs, fmt.Errorf("--%s %s would be open to the network without a password: set "+
				"--password-file or --acl-file, or listen on a loopback address such as 127.0.0.1, or %s", listener.flag, listener.addr, listener.without))
		}
	}
	return errs
}

// checkSameAddresses refuses two listeners with the same address.
func (c *Config) checkSameAddresses() (errs []error) {
	names := []string{"addr", "tls-addr", "http-addr", "grpc-addr"}
	// Check --admin-addr only if the user set it. A conflict with its default is only a warning.
	if c.IsSet("admin-addr") {
		names = append(names, "admin-addr")
	}
	if c.Cluster.IsMember() {
		names = append(names, "bus-addr")
	}
	used := map[string]string{}
	for _, name := range names {
		addr := c.flagSet.Lookup(name).Value.String()
		if other := used[addr]; other != "" && addr != "" && !strings.HasSuffix(addr, ":0") {
			errs = append(errs, fmt.Errorf("--%s and --%s are both %s; each needs its own port", name, other, addr))
		}
		used[addr] = name
	}
	return errs
}

// checkTLS checks that the TLS flags fit together. If a listener uses TLS, checkTLS also loads the
// server certificate into c.certs.
func (c *Config) checkTLS() (errs []error) {
	bad := func(format string, a ...any) { errs = append(errs, fmt.Errorf(format, a...)) }
	var users []string // the flags that need the certificate
	if c.TLSAddr != "" {
		users = append(users, "--tls-addr")
	}
	for _, listener := range []struct {
		name, addr string
		secure     bool
	}{{"admin", c.AdminAddr, c.AdminTLS}, {"http", c.HTTPAddr, c.HTTPTLS}, {"grpc", c.GRPCAddr, c.GRPCTLS}} {
		if !listener.secure {
			continue
		}
		users = append(users, "--"+listener.name+"-tls")
		if listener.addr == "" {
			bad("--%s-tls needs --%s-addr", listener.name, listener.name)
		}
	}
	if len(users) == 0 {
		if c.tlsCert != "" || c.tlsKey != "" || c.tlsCA != "" {
			bad("--tls-cert, --tls-key and --tls-ca need --tls-addr, --http-tls, --grpc-tls or --admin-tls")
		}
		return errs
	}
	if c.tlsCert == "" || c.tlsKey == "" {
		bad("TLS (%s) needs --tls-cert and --tls-key", strings.Join(users, ", "))
		return errs
	}
	var err error
	c.certs, err = newListenerCert(c.tlsCert, c.tlsKey, c.tlsCA)
	return append(errs, err)
}

// splitList returns the non-empty items of a comma-separated list.
func splitList(list string) (all []string) {
	for a := range strings.SplitSeq(list, ",") {
		if a = strings.TrimSpace(a); a != "" {
			all = append(all, a)
		}
	}
	return all
}

// hostOf returns the host of a host:port, and reports whether the address is valid. An empty port
// is invalid, because a listener would then get a random port from the operating system.
func hostOf(addr string) (host string, ok bool) {
	host, port, err := net.SplitHostPort(addr)
	if err != nil || port == "" || strings.ContainsAny(host, " \t/") {
		return "", false
	}
	_, err = net.LookupPort("tcp", port)
	return host, err == nil
}

// IsLoopback reports whether only this machine can reach host.
func IsLoopback(host string) bool { return host == "localhost" || net.ParseIP(host).IsLoopback() }

// isWildcard reports whether addr means all addresses of this machine.
func isWildcard(addr string) bool {
	host, _, err := net.SplitHostPort(addr)
	return err == nil && (host == "" || net.ParseIP(host).IsUnspecified())
}

// Tokens holds --jwks, --jwt-issuer and --jwt-audience.
type Tokens struct{ Keys, Issuer, Audience string }

// Audiences returns the names in --jwt-audience.
func (t Tokens) Audiences() []string { return splitList(t.Audience) }

// Check refuses settings that do not fit together. It reads no file.
func (t Tokens) Check() error {
	if t == (Tokens{}) {
		return nil
	}
	if t.Keys == "" || t.Issuer == "" || len(t.Audiences()) == 0 {
		return fmt.Errorf("--jwks, --jwt-issuer and --jwt-audience are needed together, got %q, %q and %q",
			t.Keys, t.Issuer, t.Audience)
	}
	address, err := url.Parse(t.Keys)
	isURL := err == nil && token.IsURL(t.Keys) && address.Host != ""
	if strings.Contains(t.Keys, "://") && !isURL {
		return fmt.Errorf("--jwks must be a file, or a URL that begins with https:// or http://, got %q", t.Keys)
	}
	return nil
}

func (c *Config) checkTokens() error {
	if err := c.Tokens.Check(); err != nil || c.Tokens.Keys == "" || token.IsURL(c.Tokens.Keys) {
		return err
	}
	if err := token.CheckFile(c.Tokens.Keys); err != nil {
		return fmt.Errorf("--jwks: %w", err)
	}
	return nil
}

const secretFlagWarning = "a secret on the command line can be read by everybody on this machine"

// warnings lists probable mistakes in a valid configuration.
func (c *Config) warnings() []string {
	all := slices.Concat(c.userList.warnings, c.Cluster.secretWarnings())
	usesFile := false
	for _, line := range c.lines {
		usesFile = usesFile || !line.variable
	}
	if file := c.flagSet.Lookup("config").Value.String(); file != "" && !usesFile {
		all = append(all, file+" has no effect: it is empty, or flags and variables override all its settings")
	}
	if dir := c.Cluster.Dir; dir != trimLine(dir) {
		all = append(all, fmt.Sprintf("the data directory %q has a line end or byte order mark in its name; "+
			"stop the server and rename it", dir))
	}
	if c.AnonymousProxies && !c.userList.users.Protected() {
		all = append(all, "--anonymous-proxies restricts nobody, because the user default needs no password")
	}
	if c.Cluster.IsMember() && c.Addr+c.Cluster.AnnounceAddr == "" && isWildcard(c.TLSAddr) {
		all = append(all, "--tls-addr "+c.TLSAddr+" is a wildcard address, which Redis Cluster clients cannot connect to; give --announce-addr")
	}
	var damage []error
	if c.certs != nil {
		damage = c.certs.loaded.damage
	}
	if c.Cluster.certs != nil {
		damage = slices.Concat(damage, c.Cluster.certs.loaded.damage)
	}
	for _, err := range damage {
		all = append(all, err.Error())
	}
	for _, name := range c.emptyEnv {
		all = append(all, name+" has no value and is ignored; give it a value or unset it")
	}
	return all
}

// accessFlags returns the settings that can restrict access.
func accessFlags() []string {
	return []string{"config", "password", "password-file", "admin-password", "admin-password-file", "acl-file", "tls-ca"}
}

// findEmptyEnv returns the names of environment variables, such as RLSERVER_PASSWORD, that were
// probably meant to restrict access but are ignored because they are empty.
func (c *Config) findEmptyEnv(lookupEnv func(string) (string, bool)) (names []string) {
	for _, name := range accessFlags() {
		if value, present := lookupEnv(EnvName(name)); present && value == "" && !c.IsSet(name) {
			names = append(names, EnvName(name))
		}
	}
	return names
}

// PrintCheck prints the result of `rlserver check` for a valid configuration.
func (c *Config) PrintCheck(stdout, stderr io.Writer) {
	for _, name := range c.secretFlags {
		fmt.Fprintf(stderr, "warning: %s; use %s-file\n", secretFlagWarning, name)
	}
	for _, warning := range c.warnings() {
		fmt.Fprintln(stderr, "warning:", warning)
	}
	fmt.Fprintf(stdout, "the configuration is ok (mode: %s, access: %s)\n", c.Cluster.Mode(), c.AccessMode())
}

// LogWarnings logs probable mistakes. It must not run concurrently with Tune or with
// the reload of a certificate.
func (c *Config) LogWarnings(log *slog.Logger) {
	for _, name := range c.secretFlags {
		log.Warn(secretFlagWarning, "flag", name, "remedy", name+"-file")
	}
	for _, warning := range c.warnings() {
		LogWarning(log, warning)
	}
	c.warnOfFileLimit(log)
}

// LogWarning logs one probable mistake in the settings.
func LogWarning(log *slog.Logger, warning string) {
	log.Warn("a setting may not work as intended", "warning", warning)
}
