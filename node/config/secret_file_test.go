package config

import (
	"errors"
	"fmt"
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
		if got, _, err := ReadSecrets(servertest.WriteFile(t, "secret", text)); err != nil || !slices.Equal(got, want) {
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
		"old\n" + inUTF16("also-accept hunter2\r\n"):                   "line 2: the text is not UTF-8",
		strings.Join(strings.Split("123456789", ""), "\nalso-accept "): "line 9: a file may have at most 8 values",
	} {
		_, _, err := ReadSecrets(servertest.WriteFile(t, "secret", text))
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

func TestLaterValuesAreSpares(t *testing.T) {
	c := mustParse(t, "--password-file", servertest.WriteFile(t, "password", "\ufeffnew\nalso-accept old\n"))
	for password, want := range map[string]bool{"new": false, "old": true} {
		user, ok := c.userList.users.Authenticate([]byte("default"), []byte(password))
		if !ok || user.UsedSpare() != want {
			t.Errorf("%q: accepted: %t, spare: %t", password, ok, user.UsedSpare())
		}
	}
}

func FuzzBusSecretIsTheFirstLine(f *testing.F) {
	f.Add("0123456789abcdef\r\nalso-accept fedcba9876543210\r")
	f.Fuzz(func(t *testing.T, text string) {
		got, err := readBusSecret("cluster", servertest.WriteFile(t, "secret", text))
		first, _, _ := strings.Cut(text, "\n")
		if err == nil && got.values[0] != strings.TrimSuffix(first, "\r") {
			t.Errorf("got %q", got.values)
		}
	})
}

// secretFileFlags returns the flags that name the file, for each kind of secret.
func secretFileFlags(t *testing.T, name string) [][]string {
	t.Helper()
	other := servertest.WriteFile(t, "other", "another-secret-of-the-bus")
	return [][]string{
		{"--password-file", name},
		{"--admin-password-file", name},
		{"--cluster-secret-file", name},
		{"--gateway-secret-file", name, "--cluster-secret-file", other},
	}
}

func TestSecretFilesRefuseCommentsAndVariables(t *testing.T) {
	const comment, follows, variable = ": a comment stands", ": a comment follows", ": a variable or placeholder"
	const heading = "line 1: this seems to be a comment or heading"
	for text, want := range map[string]string{
		"# changed in January\nSECRET\n":                  "line 1" + comment,
		"\ufeff#changed in January\r\n":                   "line 1" + comment,
		"\xff\xfe" + inUTF16("# January\r\nSECRET\r\n"):   "line 1" + comment,
		"  // changed in January":                         "line 1" + comment,
		"; changed in January":                            "line 1" + comment,
		"#changed-in-January":                             "line 1" + comment,
		"#changed-in-January-2026\nSECRET\n":              heading,
		"Changed in January\n\nSECRET\n":                  heading,
		"[secret-of-January]\nSECRET\n":                   heading,
		"SECRET # since January\n":                        "line 1" + follows,
		"SECRET\t#January\n":                              "line 1" + follows,
		"SECRET# since January\n":                         "line 1" + follows,
		"SECRET (since January)\n":                        "line 1" + follows,
		"SECRET\nalso-accept SECRET2 # until January":     "line 2" + follows,
		"SECRET\nalso-accept SECRET2 -- old":              "line 2" + follows,
		"SECRET\nalso-accept # none since January":        "line 2" + comment,
		"${January}\n":                                    "line 1" + variable,
		"\xff\xfe" + inUTF16("${January}\r\n"):            "line 1" + variable,
		"SECRET\n\nalso-accept {{ password_of_January }}": "line 3" + variable,
	} {
		name := servertest.WriteFile(t, "secret", strings.ReplaceAll(text, "SECRET", "hunter2-0123456789"))
		for _, args := range secretFileFlags(t, name) {
			_, err := Parse(args, environ(nil))
			got := fmt.Sprint(err)
			showsLine := strings.Contains(got, "hunter2") || strings.Contains(got, "January")
			if !strings.Contains(got, name+": "+want) || showsLine {
				t.Errorf("%s %q: got %s, want %s", args[0], text, got, want)
			}
		}
	}
}

func TestOtherPasswordsRefuseVariables(t *testing.T) {
	for _, c := range []struct{ variable, text, place string }{
		{"RLSERVER_CONFIG", "\npassword ${January}", "file: line 2: "},
		{"RLSERVER_CONFIG", `admin-password "$(cat January)"`, "file: line 1: "},
		{"RLSERVER_ACL_FILE", "\nuser ops on >right >${January} ~* +@all", "line 2: user ops: word 3: "},
		{"RLSERVER_PASSWORD", "$(January)\n", "RLSERVER_PASSWORD: "},
	} {
		if c.variable != "RLSERVER_PASSWORD" {
			c.text = servertest.WriteFile(t, "file", c.text)
		}
		_, err := parseEnvironment(map[string]string{c.variable: c.text})
		got := fmt.Sprint(err)
		if !strings.Contains(got, c.place) || !strings.Contains(got, "a variable") || strings.Contains(got, "January") {
			t.Errorf("%s: got %s, want %s", c.variable, got, c.place)
		}
	}
}

func TestSecretFilesWarnOfIgnoredLines(t *testing.T) {
	const ignored, words = ": the line is ignored", ": the value has several words"
	for text, want := range map[string][]string{
		"SECRET\nalso-accept SECRET2 until March": {"line 2" + words},
		"SECRET\nalso accept SECRET2\n":           {"line 2" + ignored},
		"SECRET\nalso\u2013accept SECRET2\n":      {"line 2" + ignored},
		"SECRET\naccept SECRET2\nSECRET3":         {"line 2" + ignored, "line 3" + ignored},
		"//SECRETSECRET\nSECRET\n":                {"line 2" + ignored}, // two lines of base64

		"SECRET\n\n \t\r\n# also-accept SECRET2\n  // a note\n": nil,
		"#SECRET;a//b--c(d#\n":                       nil,
		"SECRET of words\nalso-accept SECRET2 too\n": nil,
	} {
		name := servertest.WriteFile(t, "secret", strings.ReplaceAll(text, "SECRET", "hunter2-0123456789"))
		fits := func(got, want string) bool {
			return strings.Contains(got, name+": "+want) && !strings.Contains(got, "hunter2")
		}
		for _, args := range secretFileFlags(t, name) {
			if got := mustParse(t, args...).warnings(); !slices.EqualFunc(got, want, fits) {
				t.Errorf("%s %q: got %q, want %q", args[0], text, got, want)
			}
		}
	}
}

func TestReloadRefusesCommentsAndVariables(t *testing.T) {
	password, secret := servertest.WriteFile(t, "a", "hunter2"), servertest.WriteFile(t, "b", "0123456789abcdef")
	c := mustParse(t, "--password-file", password, "--cluster-secret-file", secret)
	users, before := NewUsers(c), c.Cluster.secrets.Load()
	for _, text := range []string{"# rlserver password\nhunter2", "${RLSERVER_PASSWORD}"} {
		servertest.ReplaceFile(t, password, []byte(text))
		servertest.ReplaceFile(t, secret, []byte(text))
		if _, err := c.Cluster.ReloadSecrets(); err == nil || c.Cluster.secrets.Load() != before {
			t.Errorf("%q has become the secret of the bus", text)
		}
		err := users.Reload()
		if _, ok := users.Current().Authenticate([]byte("default"), []byte("hunter2")); !ok || err == nil {
			t.Errorf("%q has become the password", text)
		}
	}

	servertest.ReplaceFile(t, password, []byte("hunter2\nalso accept hunter3"))
	servertest.ReplaceFile(t, secret, []byte("0123456789abcdef\nalso accept fedcba9876543210"))
	warnings, err := c.Cluster.ReloadSecrets()
	if err := errors.Join(err, users.Reload()); err != nil || len(warnings) != 1 || len(users.Warnings()) != 1 {
		t.Errorf("got %q and %q, %v", warnings, users.Warnings(), err)
	}
}
