package cli

import (
	"maps"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/node/config"
)

const tokenFlags = " --jwks https://example.com/keys --jwt-issuer https://example.com/ --jwt-audience shop "

func TestInitRemembersAndUnsetsFlags(t *testing.T) {
	for _, proxy := range []string{"nginx", "caddy", "traefik", "envoy"} {
		dir := t.TempDir()
		plain := mustInit(t, dir, "--proxy "+proxy+" node")
		set := mustInit(t, dir, tokenFlags+"--client jwt:email --tier jwt:custom:plan --attr org=jwt:org.id --attr site=text:shop "+
			"--api-key-header X-Token --trusted 10.0.0.0/8 --address-header X-Real-Ip --fail-closed --ceiling 5")
		if maps.Equal(set, plain) || !maps.Equal(set, mustInit(t, dir, "")) {
			t.Errorf("%s: the flags change nothing, or a later run forgets them", proxy)
		}
		const noTokens = "--jwks= --jwt-issuer= --jwt-audience= --client= --tier= --attr org= --attr site= "
		got := runIn(t.Context(), Process{LookupEnv: noVariables}, "init", append(strings.Fields(noTokens), "--out", dir)...)
		if got.code == 0 || !strings.Contains(got.stderr, "Before you unset --jwks") {
			t.Errorf("%s: the nodes lose --jwks while the proxy needs it: %+v", proxy, got)
		}
		mustInit(t, dir, "--client address --tier= --attr org= --attr site=")
		unset := mustInit(t, dir, noTokens+
			"--api-key-header= --trusted= --address-header= --fail-closed=false --ceiling=")
		if !maps.Equal(unset, plain) {
			t.Errorf("%s: empty values do not restore the files", proxy)
		}
	}
}

func TestInitGivesTokensToNodesAndGateway(t *testing.T) {
	dir := t.TempDir()
	want := config.Tokens{Keys: "https://example.com/keys?a=b#c", Issuer: `"it's" #\n é`, Audience: "a b,api://c"}
	got := runIn(t.Context(), Process{LookupEnv: noVariables}, "init", "--out", dir, "--proxy", "caddy", "node",
		"--jwks", want.Keys, "--jwt-issuer", want.Issuer, "--jwt-audience", want.Audience)
	if got.code != 0 {
		t.Fatalf("%+v", got)
	}
	files := filesIn(t, dir)
	for _, name := range []string{"node/rlserver.conf", "proxy/gateway.conf"} {
		folder := filepath.Join(dir, filepath.Dir(name))
		text := strings.NewReplacer("/etc/rlserver/proxy", folder, "/etc/rlserver", folder, "/var/lib", folder).Replace(files[name])
		settings, err := config.Parse([]string{"--config", servertest.WriteFile(t, "conf", text)}, noVariables)
		if err != nil || settings.Tokens != want {
			t.Errorf("%s: got %v for %s", name, err, text)
		}
	}
	if !strings.Contains(files["proxy/ask.caddy"], "?client=jwt:sub&") {
		t.Errorf("got %s", files["proxy/ask.caddy"])
	}
}

func TestInitRefusesFlagsOfChecks(t *testing.T) {
	dir := t.TempDir()
	mustInit(t, dir, "--proxy nginx node")
	for args, want := range map[string]string{
		"--jwks https://example.com/keys":                     "needed together",
		"--jwks keys.json --jwt-issuer a --jwt-audience b":    `absolute path on the machines, got "keys.json"`,
		"--jwks ftp://a/keys --jwt-issuer a --jwt-audience b": `got "ftp://a/keys"`,
		"--jwks /keys --jwt-issuer a\x00b --jwt-audience b":   "--jwt-issuer must be printable",
		"--tier jwt:plan":                                         "tier=jwt:plan needs --jwks",
		tokenFlags + "--tier plan":                                `got "plan"`,
		tokenFlags + "--client jwt:":                              `got "jwt:"`,
		"--tier header:X-Plan":                                    "a visitor can choose",
		"--ceiling 0":                                             `from 1 to 999999, got "0"`,
		"--attr org":                                              "NAME=jwt:CLAIM",
		"--attr host=text:a":                                      "sets this attribute itself",
		"--attr a=text:\xff":                                      "--attr a must be printable",
		"--trusted 10.0.0.0/33":                                   `got "10.0.0.0/33"`,
		"--trusted 10.0.0.1 --trusted 10.0.0.2":                   "twice",
		"--address-header X-Real-Ip":                              "--address-header needs --trusted",
		"--trusted ::1 --address-header Forwarded":                "nothing but an address",
		"--trusted ::1 --address-header x-forwarded-for":          `got "x-forwarded-for"`,
		"--trusted ::1 --address-header X-A --api-key-header x-a": "cannot both read",
		"--api-key-header X_Key":                                  `got "X_Key"`,
		"--api-key-header $host":                                  `got "$host"`,
		"--api-key-header X-Proxy-Authorization":                  "does not set itself",
		"--proxy none --trusted ::1":                              "--trusted needs --proxy",
	} {
		initMustRefuse(t, dir, args, want)
	}
}
