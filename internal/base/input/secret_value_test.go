package input

import (
	"encoding/base64"
	"encoding/hex"
	"math/rand/v2"
	"testing"
)

func TestCheckSecretLine(t *testing.T) {
	for _, line := range []string{
		"# a", "#", "#password", "#-----", "/* a */", "<!-- a -->", "-- a", "# Schl\xfcssel", "\xfe\xff\x00#\x00 \x00a\x00",
		"${A}", `"${A}"`, "pre-${A:-b}", "${{ secrets.A }}", "${file(a)}", "$(cat a)", "$RL_PASSWORD", "$password", "$env:A",
		"{{.A}}", "{{ a | b }}", "<%= @a %>", "%A%", "{$A}", "{env.A}", "#{A}#", "<no value>", "<password>", " ${A}\r",
	} {
		if CheckSecretLine(line) == nil {
			t.Errorf("%q is accepted", line)
		}
	}
	for _, line := range []string{"correct horse battery", "$uperS3cret", "#7x!Qz", "a${b{{c", "//8A+w==", "--x_Y", "pä😀"} {
		if err := CheckSecretLine(line); err != nil {
			t.Errorf("%q: %v", line, err)
		}
	}
}

func TestRandomSecretsAreAccepted(t *testing.T) {
	random := rand.NewChaCha8([32]byte{})
	raw := make([]byte, 32)
	for range 5000 {
		_, _ = random.Read(raw) // it never fails
		for _, line := range []string{string(raw), hex.EncodeToString(raw), base64.StdEncoding.EncodeToString(raw)} {
			if err := CheckSecretLine(line); err != nil || IsHeading(line) {
				t.Errorf("%q: %v, or a heading", line, err)
			}
		}
	}
}
