package config

import (
	"slices"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

func inUTF16(ascii string) string { return strings.Join(strings.Split(ascii, ""), "\x00") + "\x00" }

func TestReadSecrets(t *testing.T) {
	for text, want := range map[string][]string{
		"old":                                              {"old"},
		"old\nnew\n# also-accept new\n":                    {"old"},
		"old\nalso-accept old\n":                           {"old"},
		"old\nalso-accept new":                             {"old", "new"},
		"old\ralso-accept new\r":                           {"old", "new"},
		"\ufeffold\r\n\r\nalso-accept new\r\n":             {"old", "new"},
		"old\nalso-accept a b\nalso-accept c\n":            {"old", "a b", "c"},
		"\xff\xfe" + inUTF16("old\r\nalso-accept new\r\n"): {"old", "new"},
	} {
		if got, err := ReadSecrets(servertest.WriteFile(t, "secret", text)); err != nil || !slices.Equal(got, want) {
			t.Errorf("%q: got %q, %v; want %q", text, got, err, want)
		}
	}
}

func TestReadSecretsRefuses(t *testing.T) {
	const ownLine = ": `also-accept VALUE` needs a line of its own"
	for text, want := range map[string]string{
		"oldalso-accept hunter2\n":                                     "line 1" + ownLine,
		"also-accept hunter2\nold\n":                                   "line 1" + ownLine,
		"old\nalso-accept aalso-accept hunter2\n":                      "line 2" + ownLine,
		"old\nalso-accept \n":                                          "line 2: the password is empty",
		"old\nalso-accept\n":                                           "line 2: want exactly",
		"old\n\n Also_Accept: hunter2\n":                               "line 3: want exactly",
		"old\n" + inUTF16("also-accept hunter2\r\n"):                   "line 2: want exactly",
		strings.Join(strings.Split("123456789", ""), "\nalso-accept "): "line 9: a file may have at most 8 values",
	} {
		_, err := ReadSecrets(servertest.WriteFile(t, "secret", text))
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%q: got %v, want %q and no secret", text, err, want)
		}
	}
}
