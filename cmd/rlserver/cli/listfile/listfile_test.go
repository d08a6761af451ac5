package listfile

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/ops/adminapi"
)

// load reads a blocklist from standard input, and returns its addresses or the error as text.
func load(text string) (got, stderr string) { return loadWith(text, Options{}) }

func loadWith(text string, o Options) (got, stderr string) {
	const name = "standard input"
	file, err := input.Encoding{}.ReadUpTo(strings.NewReader(text), name, adminapi.MaxListBytes)
	if err != nil {
		return err.Error(), ""
	}
	all, warnings, err := Read(name, file, o)
	if err != nil {
		return err.Error(), ""
	}
	return strings.Join(all, " "), strings.Join(warnings, "\n")
}

// blocklists returns files that all mean the same, by their origin.
func blocklists() map[string]string {
	var utf16 strings.Builder
	for _, c := range []byte("192.0.2.7\r\n198.51.100.0/24\r\n2001:db8::/32\r\n") {
		utf16.Write([]byte{c, 0})
	}
	return map[string]string{
		"FireHOL":  "#\n# firehol_level1\n#\n# Entries : 3\n192.0.2.7\n198.51.100.0/24\n2001:db8::/32\n",
		"Spamhaus": "; Spamhaus DROP List\n192.0.2.7/32 ; SBL1\n198.51.100.0/24 ; SBL2\n2001:db8::/32 ; 192.0.2.9 too\n",
		"Spamhaus JSON": `{"cidr":"192.0.2.7/32","sblid":"SBL1","rir":"ripencc"}` + "\n" +
			`{"cidr":"198.51.100.0/24"}` + "\n" +
			`{"cidr":"2001:db8::/32"}` + "\n" + `{"type":"metadata","timestamp":1700000000,"records":3}` + "\n",
		"ipsum": "# IPsum Threat Intelligence Feed\n# IP\tnumber of (black)lists\n" +
			"192.0.2.7\t9\n198.51.100.0/24\t3\n2001:db8::/32\t1",
		"Tor": "ExitNode 0011BD2485AD45D984EC4159C88FC066E5E3300E\nPublished 2026-01-01 10:00:00\n" +
			"LastStatus 2026-01-01 11:00:00\nExitAddress 192.0.2.7 2026-01-01 11:05:00\n198.51.100.0/24\n2001:db8::/32\n",
		"CSV":         "IP Address,Reason\n\"192.0.2.7\",\"spam, twice\"\n198.51.100.0/24,\n,\n2001:db8::/32,x\n",
		"spreadsheet": "\ufeffsep=;\r\nipAddress;count\r\n192.0.2.7;1\r\n198.51.100.0/24;2\r\n2001:db8::/32;3\r\n;\r\n",
		"start and end": "Start IP,End IP,Country\n192.0.2.7,192.0.2.7,US\n\"198.51.100.0\",\"198.51.100.255\",DE\n" +
			"2001:db8::,2001:db8:ffff:ffff:ffff:ffff:ffff:ffff,FR\n",
		"AWS":        awsRanges,
		"Google":     googleRanges,
		"GitHub":     githubRanges,
		"Datadog":    datadogRanges,
		"Atlassian":  atlassianRanges,
		"JSON array": `["192.0.2.7", "198.51.100.0-198.51.100.255", "2001:db8::/32"]`,
		"UTF-16":     "\xff\xfe" + utf16.String(),
		"spellings": " 192.0.2.7 # a\n::ffff:192.0.2.7\n192.0.2.7:8080\n\n" +
			"198.51.100.9/24 - spam\n2001:DB8:0::/32#b\n192.0.2.7\u00a0\n",
	}
}

func TestBlocklistFormats(t *testing.T) {
	for origin, text := range blocklists() {
		if got, stderr := load(text); got != "192.0.2.7 198.51.100.0/24 2001:db8::/32" || stderr != "" {
			t.Errorf("%s: %s %s", origin, got, stderr)
		}
	}
	_, stderr := load("192.0.2.7\n10.0.0.0/8\n")
	if !strings.Contains(stderr, "private addresses") || !strings.Contains(stderr, "10.0.0.0/8") {
		t.Errorf("no warning of a private range: %q", stderr)
	}
}

func TestBlocklistErrors(t *testing.T) {
	var tooLong strings.Builder
	for i := range adminapi.MaxBlockList + 1 {
		fmt.Fprintf(&tooLong, "2001:db8::%x:%x\n", i>>16, i&0xffff)
	}
	for text, want := range map[string]string{
		"192.0.2.7\n192.0.2.300\n":    `standard input: line 2: want an IP address or a CIDR range`,
		"192.0.2.300":                 `got "192.0.2.300"`,
		"mallory\n192.0.2.7\n":        `line 1: want an IP address`,
		"192.0.2.0/33":                `got "192.0.2.0/33"`,
		"192.000.002.007":             `got "192.000.002.007"`,
		"192.0.2.0 255.255.255.0":     "want one address or CIDR range in a line",
		"192.0.2.0 /24":               "want one address or CIDR range in a line",
		"192.0.2.7\n,192.0.2.8\n::/0": "line 3: ::/0 would block every address",
		"192.0.2.7\n203.0.113.0/2":    "line 2: 203.0.113.0/2 looks cut off, and would block all of 192.0.0.0/2",
		"2001:db8::/4":                "looks cut off",
		"2001:db8::1/12":              "looks cut off",
		"::ffff:203.0.113.0/98":       "would block all of 192.0.0.0/2",
		`{"cidr":"203.0.113.0/2"}`:    "looks cut off",
		`{"cidr":"192.0.2.0/2`:        "line 1: want JSON",
		"<html>\x1b[2J":               `got "<html>\x1b[2J"`,
		"":                            "it has no address",
		"# nothing\n":                 "it has no address",
		tooLong.String():              "split the file",

		"\n192.0.2.7" + strings.Repeat(",", maxLine): "line 2: a line may have 64 KiB",
		strings.Repeat("\n", maxLines+1):             "a list may have 5000000 lines",
		strings.Repeat("x\n", 2*maxBadLines):         "from line 1001 on, was not read",
	} {
		if got, _ := load(text); !strings.Contains(got, want) {
			t.Errorf("%.40q: got %.200s, want %s", text, got, want)
		}
	}
}

// An accepted list has only valid ranges, and means the same when it is written out.
func FuzzBlocklist(f *testing.F) {
	for _, text := range blocklists() {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		networks, _, err := readBlocklist(text, Options{})
		if err != nil {
			return
		}
		var written strings.Builder
		for _, network := range networks {
			fmt.Fprintln(&written, network)
		}
		again, _, err := readBlocklist(written.String(), Options{})
		same := func(a, b string) bool { return a == b && !strings.HasSuffix(a, "/0") }
		if !slices.EqualFunc(networks, again, same) {
			t.Errorf("%q is read as %v, and then as %v, %v", text, networks, again, err)
		}
	})
}
