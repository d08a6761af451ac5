package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestTokenSettings(t *testing.T) {
	const rest = " --jwt-issuer me --jwt-audience a,b"
	for args, want := range map[string]string{
		"--jwks https://login.example.com/keys" + rest: "<nil>",
		"--jwks https://login.example.com/keys":        "are needed together",
		"--jwks keys --jwt-issuer me --jwt-audience ,": "are needed together",
		rest:                                    "are needed together",
		"--jwks ftp://login.example.com" + rest: `begins with https:// or http://, got "ftp://login.example.com"`,
		"--jwks https:///keys" + rest:           "begins with https://",
		"--jwks no-such-file" + rest:            "--jwks: open no-such-file",
	} {
		_, err := Parse(strings.Fields(args), func(string) (string, bool) { return "", false })
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %s", args, err, want)
		}
	}
}
