package cli

import (
	"crypto/tls"
	"crypto/x509"
	"net"
	"testing"

	"github.com/rlserver/rlserver/admin"
	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// twoUsers authenticates "admin", who may change policies, and "reader", who may only read them.
func twoUsers(user, password string) (v admin.Visitor) {
	v.Role = map[string]admin.Role{"reader:r": admin.RoleReader, "admin:a": admin.RoleAdmin}[user+":"+password]
	return v
}

func TestPolicyPasswords(t *testing.T) {
	h := hostPolicies(t, nil, twoUsers)
	right, wrong := servertest.WriteFile(t, "right", "a\n"), servertest.WriteFile(t, "wrong", "b\n")
	readers := servertest.WriteFile(t, "readers", "r\n")
	apply := func(environment map[string]string, words ...string) outcome {
		return runPolicyWords(t, environment, document("a 1"), append([]string{"apply", "-", "--url", h.url}, words...)...)
	}
	apply(nil).expect(t, 1, "", "answers 401: the password of the user admin, or of another user, is required: set --user, and --password-file or RLSERVER_CLI_PASSWORD")
	apply(nil, "--password-file", wrong).expect(t, 1, "", `the server rejects user "admin" with this password`)
	apply(nil, "--password-file", readers, "--user", "reader").expect(t, 1, "", "answers 403: this user does not have permission for this request (apply needs the ACL category @admin")
	if have := h.policies.names(); have != "" {
		t.Errorf("there are policies: %s", have)
	}
	apply(nil, "--password-file", right).expect(t, 0, "1 added", "")
	apply(map[string]string{adminPasswordVariable: "a"}).expect(t, 0, "nothing to change", "")
	apply(map[string]string{adminPasswordVariable: "b", "RLSERVER_CLI_PASSWORD": "a"}).expect(t, 0, "nothing to change", "")
	apply(map[string]string{adminPasswordVariable: "b"}, "--password-file", right).expect(t, 0, "nothing to change", "")
	h.run(t, "", "export", "--password-file", readers, "--user", "reader").expect(t, 0, "name: a", "")
	commented := servertest.WriteFile(t, "commented", "# changed in January\na\n")
	apply(nil, "--password-file", commented).expect(t, 1, "", commented+": line 1: a comment stands")
	apply(map[string]string{"RLSERVER_CLI_PASSWORD_FILE": commented}).expect(t, 1, "", commented+": line 1: a comment stands")

	apply(map[string]string{adminPasswordVariable: "a"}, "--url", "http://192.0.2.1:8379").
		expect(t, 1, "", "the password is not sent to 192.0.2.1:8379")
	apply(nil, "--user", "a:b", "--password-file", right).expect(t, 1, "", "--user must be a name without a colon")
}

func TestPasswordVariableFromCRLFFile(t *testing.T) {
	h := hostPolicies(t, nil, twoUsers)
	apply := func(password string) outcome {
		variables := map[string]string{adminPasswordVariable: password}
		return runPolicyWords(t, variables, document("a 1"), "apply", "-", "--url", h.url)
	}
	apply("a\r").expect(t, 0, "1 added", "")
	apply("b\r").expect(t, 1, "", "rejects user")
	apply("${PASSWORD}\r").expect(t, 1, "", adminPasswordVariable+": a variable or placeholder stands")
}

// Every local interface address counts as this machine, so a password may be sent to it without
// TLS.
func TestOwnAddresses(t *testing.T) {
	own, err := net.InterfaceAddrs()
	if err != nil || len(own) == 0 {
		t.Fatal(own, err)
	}
	for _, a := range own {
		if host := a.(*net.IPNet).IP.String(); !onThisMachine(host) {
			t.Errorf("%s is not recognized as local", host)
		}
	}
	for _, host := range []string{"192.0.2.1", "2001:db8::1", "rlserver.example", ""} {
		if onThisMachine(host) {
			t.Errorf("%q is treated as local", host)
		}
	}
}

func TestPolicyTLS(t *testing.T) {
	ours, others := servertest.NewAuthority(t, "ours"), servertest.NewAuthority(t, "others")
	files, foreign := ours.Files(t), others.Files(t)
	serverPair, err := tls.LoadX509KeyPair(files.Cert, files.Key)
	if err != nil {
		t.Fatal(err)
	}
	h := hostPolicies(t, &tls.Config{MinVersion: tls.VersionTLS12, Certificates: []tls.Certificate{serverPair}}, twoUsers)
	password := servertest.WriteFile(t, "password", "a\n")
	apply := func(words ...string) outcome {
		return h.run(t, document("a 1"), append([]string{"apply", "-", "--password-file", password}, words...)...)
	}
	apply().expect(t, 1, "", "set --ca to the CA file for the server's certificate")
	apply("--ca", foreign.CA).expect(t, 1, "", "set --ca to the CA file for the server's certificate")
	apply("--ca", password).expect(t, 1, "", "no certificate in PEM form")
	apply("--ca", files.CA).expect(t, 0, "1 added", "")
	h.run(t, "", "export", "--password-file", password, "--ca", files.CA).expect(t, 0, "name: a", "")

	plain := hostPolicies(t, nil, nil)
	plain.run(t, "", "export", "--ca", files.CA).expect(t, 1, "", "--ca, --cert and --key need a --url that begins with https://")
	runPolicyWords(t, nil, document("a 1"), "apply", "-", "--url", "https"+plain.url[len("http"):]).
		expect(t, 1, "", "--url must begin with http://")
}

// A missing client certificate is rejected before the policies are uploaded, so the outcome is
// known (exit code 1).
func TestPolicyClientCertificate(t *testing.T) {
	ours := servertest.NewAuthority(t, "ours")
	files := ours.Files(t)
	serverPair, err := tls.LoadX509KeyPair(files.Cert, files.Key)
	if err != nil {
		t.Fatal(err)
	}
	known := x509.NewCertPool()
	known.AddCert(ours.Cert)
	h := hostPolicies(t, &tls.Config{
		MinVersion: tls.VersionTLS12, Certificates: []tls.Certificate{serverPair},
		ClientCAs: known, ClientAuth: tls.RequireAndVerifyClientCert,
	}, nil)
	h.run(t, document("a 1"), "apply", "-", "--ca", files.CA).expect(t, 1, "", "--cert and --key")
	cert, key := servertest.KeyPair(t, ours, &x509.Certificate{
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	})
	certFile, keyFile := servertest.WriteFile(t, "client.crt", string(cert)), servertest.WriteFile(t, "client.key", string(key))
	h.run(t, document("a 1"), "apply", "-", "--ca", files.CA, "--cert", certFile, "--key", keyFile).expect(t, 0, "1 added", "")
	h.run(t, document("a 1"), "apply", "-", "--ca", files.CA, "--cert", certFile, "--key", certFile).expect(t, 1, "", "--key "+certFile)
}
