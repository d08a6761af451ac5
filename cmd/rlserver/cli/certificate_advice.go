package cli

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"slices"
	"strings"

	"github.com/rlserver/rlserver/internal/base/input"
)

// certificateAdvice says what to do if either side has refused the other's certificate, and otherwise returns "".
// addrFlag is the flag with the server's address.
func certificateAdvice(err error, addrFlag string) string {
	wrongHost, isWrongHost := errors.AsType[x509.HostnameError](err)
	invalid, isInvalid := errors.AsType[x509.CertificateInvalidError](err)
	alert := ""
	if remote, ok := errors.AsType[*net.OpError](err); ok && remote.Op == "remote error" {
		alert = remote.Err.Error() // crypto/tls does not export its type
	}
	switch {
	case isWrongHost:
		advice := "give the server a certificate that has " + wrongHost.Host + " as a subject alternative name"
		names := slices.Clone(wrongHost.Certificate.DNSNames)
		for _, ip := range wrongHost.Certificate.IPAddresses {
			names = append(names, ip.String())
		}
		if len(names) > 0 {
			advice += ", or use one of its names in " + addrFlag + ": " + input.Visible(strings.Join(names, ", "))
		}
		return advice
	case isInvalid && invalid.Reason == x509.Expired: // or not valid yet
		return "check this machine's clock, or renew the server's certificate or its CA, whichever has that date"
	case isInvalid, errors.As(err, new(x509.UnhandledCriticalExtension)):
		return "give the server a certificate that is valid for a TLS server"
	case errors.As(err, new(*tls.CertificateVerificationError)):
		return "set --ca to the CA file for the server's certificate"
	case strings.Contains(alert, "expired certificate"):
		return "renew the client certificate of --cert, or check the server's clock"
	case strings.Contains(alert, "certificate"):
		return "the server requires a client certificate from a CA that it trusts: set --cert and --key"
	}
	return ""
}
