package client

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/url"
	"regexp"
	"strconv"
	"strings"
)

const defaultPort = "7379"

// urlPattern is the same in the libraries for Python and Node.js. The URL parsers of the three languages disagree, and
// their errors show the password.
const urlPattern = `(?i)^redis(s?)://(?:([^:/?#]*)(?::([^/?#]*))?@)?` + // TLS, user, password
	`(?:\[([^\]\s/@]+)\]|([\w.-]+))(?::(\d+))?` + // IPv6 address or host, port
	`(?:/(\d*))?(?:\?(\w+)=[^@]*)?$` // database, first parameter

var errURLForm = errors.New("must be one URL such as redis://user:password@host:7379, with the user and password percent-encoded")

// login is what a URL says besides the address.
type login struct {
	tls      bool
	username string
	password string
}

// readAddrs replaces the URLs in Addrs with host:port, and moves their login to the other options.
// That login also applies to the addresses that are no URLs. The options may add a user or a password that the URLs
// lack. An option that contradicts the URLs is an error, and so is TLS together with redis://. A database other than 0
// and any parameter are errors too. An error gives the URL's position, and never its password.
func (o *Options) readAddrs() error {
	addrs := make([]string, len(o.Addrs))
	var shared *login
	for i, addr := range o.Addrs {
		if !strings.Contains(addr, "://") {
			if err := checkHostPort(addr); err != nil {
				return err
			}
			addrs[i] = addr
			continue
		}
		hostPort, own, err := parseURL(addr)
		if err != nil {
			return fmt.Errorf("address %d %w", i+1, err)
		}
		shared = cmp.Or(shared, &own)
		if own != *shared {
			return fmt.Errorf("address %d must have the same scheme, user and password as the other URLs", i+1)
		}
		addrs[i] = hostPort
	}
	o.Addrs = addrs
	if shared == nil {
		return nil
	}
	return o.useLogin(*shared)
}

func (o *Options) useLogin(l login) error {
	differ := func(a, b string) bool { return a != "" && b != "" && a != b }
	switch {
	case differ(l.username, o.Username):
		return errors.New("the URL and the option Username name different users")
	case differ(l.password, o.Password):
		return errors.New("the URL and the option Password have different passwords")
	case o.TLS != nil && !l.tls:
		return errors.New("the option TLS needs rediss://, got redis://")
	}
	o.Username = cmp.Or(o.Username, l.username)
	o.Password = cmp.Or(o.Password, l.password)
	if l.tls && o.TLS == nil {
		o.TLS = &tls.Config{MinVersion: tls.VersionTLS12}
	}
	return nil
}

func checkHostPort(addr string) error {
	host, port, err := net.SplitHostPort(addr)
	_, badPort := net.LookupPort("tcp", port)
	if err == nil && badPort == nil && !strings.ContainsAny(host, " \t\r\n@") {
		return nil
	}
	if at := strings.LastIndex(addr, "@"); at >= 0 {
		addr = "..." + addr[at:] // it may hold a password
	}
	return fmt.Errorf("an address must be host:port, or a redis:// or rediss:// URL, got %q", addr)
}

// parseURL returns errors that do not show the URL, because any part of a malformed one may be the password.
func parseURL(text string) (hostPort string, l login, err error) {
	parts := regexp.MustCompile(urlPattern).FindStringSubmatch(text)
	if parts == nil {
		return "", login{}, errURLForm
	}
	username, badUsername := url.PathUnescape(parts[2])
	password, badPassword := url.PathUnescape(parts[3])
	host, badHost := url.PathUnescape(parts[4] + parts[5])
	port, badPort := strconv.ParseUint(cmp.Or(parts[6], defaultPort), 10, 16)
	database, parameter := parts[7], parts[8]
	switch {
	case cmp.Or(badUsername, badPassword, badHost) != nil:
		return "", login{}, errURLForm
	case badPort != nil || port == 0:
		return "", login{}, errors.New("must have a port from 1 to 65535")
	case database != "" && database != "0":
		return "", login{}, fmt.Errorf("must have the database 0 or none, got %s", database)
	case parameter != "":
		return "", login{}, fmt.Errorf("must have no parameters, got %s", parameter)
	}
	l = login{tls: parts[1] != "", username: username, password: password}
	return net.JoinHostPort(host, strconv.FormatUint(port, 10)), l, nil
}
