package config

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/entrance/acl"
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

func TestValuesOfABusSecret(t *testing.T) {
	const a, b = "0123456789abcdef", "fedcba9876543210"
	for text, want := range map[string][]string{
		a + "\r":            {a},
		a + "\r\r\n" + b:    {a + "\r"},
		a + "\r" + b:        {a + "\r" + b},
		inUTF16(a + "\r\n"): {inUTF16(a + "\r")},
		a + "\xff\r\nalso-accept \xfe" + b + "\r\n": {a + "\xff", "\xfe" + b},
		"\ufeff" + a + "\nalso-accept " + b:         {"\ufeff" + a, b, "\ufeff" + b},
		a + "\nalso-accept short":                   nil,
		a + "\ralso-accept " + b:                    nil,
		inUTF16(a + "\nalso-accept " + b):           nil,
	} {
		got, err := readBusSecret("cluster", servertest.WriteFile(t, "secret", text))
		if !slices.Equal(got.accepted(), want) || (err != nil) != (want == nil) {
			t.Errorf("%q: got %q, %v; want %q", text, got.accepted(), err, want)
		}
	}
}

func TestReloadRefusesAValueWithTwoRoles(t *testing.T) {
	for _, flags := range [][2]string{{"--cluster-secret-file", "--gateway-secret-file"}, {"--admin-password-file", "--password-file"}} {
		const shared = "\nalso-accept the value that both have"
		strong, weak := servertest.WriteFile(t, "a", "the stronger secret"+shared), servertest.WriteFile(t, "b", "the weaker secret")
		c := mustParse(t, flags[0], strong, flags[1], weak)
		before := c.Cluster.secrets.Load()
		servertest.ReplaceFile(t, weak, []byte("the weaker secret"+shared))
		_, err := c.Cluster.ReloadSecrets()
		if errors.Join(err, NewUsers(c).Reload()) == nil || c.Cluster.secrets.Load() != before {
			t.Errorf("%s: the value was accepted", flags)
		}
	}
}

func TestSpellingsOfAPasswordAreNoSpares(t *testing.T) {
	c := mustParse(t, "--password-file", servertest.WriteFile(t, "password", "\ufeffnew\nalso-accept old\n"))
	for password, want := range map[string]bool{"new": false, "\ufeffnew": false, "old": true, "\ufeffold": true} {
		user, ok := (*acl.Users)(c.userList.users).Authenticate([]byte("default"), []byte(password))
		if !ok || user.UsedSpare() != want {
			t.Errorf("%q: accepted: %t, spare: %t", password, ok, user.UsedSpare())
		}
	}
}

func FuzzBusSecretIsTheFirstLine(f *testing.F) {
	f.Add("0123456789abcdef\r\nalso-accept fedcba9876543210\r")
	f.Fuzz(func(t *testing.T, text string) {
		got, err := readBusSecret("cluster", servertest.WriteFile(t, "secret", text))
		if err == nil && got.values[0] != firstLine([]byte(text)) {
			t.Errorf("got %q", got.values)
		}
	})
}
