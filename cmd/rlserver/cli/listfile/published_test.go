package listfile

import (
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/base/input"
)

const (
	awsRanges = `{
  "syncToken": "1769850000", "createDate": "2026-01-31-09-00-00",
  "prefixes": [
    {"ip_prefix": "192.0.2.7/32", "region": "eu-west-1", "service": "AMAZON", "network_border_group": "eu-west-1"},
    {"ip_prefix": "192.0.2.7", "region": "eu-west-1", "service": "S3", "network_border_group": "eu-west-1"},
    {"ip_prefix": "198.51.100.0/24", "region": "us-east-1", "service": "EC2", "network_border_group": "us-east-1"}
  ],
  "ipv6_prefixes": [
    {"ipv6_prefix": "2001:db8::/32", "region": "eu-west-1", "service": "EC2", "network_border_group": "eu-west-1"}
  ]
}`
	googleRanges = `{"syncToken": "1769850000000", "creationTime": "2026-01-31T09:00:00.000000", "prefixes": [
  {"ipv4Prefix": "192.0.2.7/32", "service": "Google Cloud", "scope": "asia-east1"},
  {"ipv4Prefix": "198.51.100.0/24", "service": "Google Cloud", "scope": "global"},
  {"ipv6Prefix": "2001:db8::/32", "service": "Google Cloud", "scope": "asia-east1"}]}`
	githubRanges = `{"verifiable_password_authentication": false, "ssh_key_fingerprints": {"SHA256_RSA": "a/b"}, ` +
		`"ssh_keys": ["ssh-rsa AAAA/b"], "hooks": ["192.0.2.7/32", "2001:db8::/32"], "importer": ["192.0.2.7"], ` +
		`"actions": ["198.51.100.0/24"], "domains": {"actions": ["*.example.com"], "website": ["example.com"]}}`
	datadogRanges = `{"version": 7, "webhooks": {"prefixes_ipv4": ["192.0.2.7/32"], "prefixes_ipv6": ["2001:db8::/32"]},
  "synthetics": {"prefixes_ipv4": ["198.51.100.0/24"], "prefixes_ipv4_by_location": {"aws:eu": ["198.51.100.0/24"]}}}`
	atlassianRanges = `{"syncToken": 1, "items": [
  {"network": "192.0.2.7", "mask_len": 32, "cidr": "192.0.2.7/32", "mask": "255.255.255.255", "product": ["jira"]},
  {"network": "198.51.100.0", "mask_len": 24, "cidr": "198.51.100.0/24", "mask": "255.255.255.0", "product": ["jira", "forge"]},
  {"network": "2001:db8::", "mask_len": 32, "cidr": "2001:db8::/32", "mask": "ffff:ffff:0000:0000:0000:0000:0000:0000"}]}`
)

func TestSelectedParts(t *testing.T) {
	for _, test := range []struct{ text, parts, want, refusal string }{
		{text: githubRanges, parts: "hooks", want: "192.0.2.7 2001:db8::/32"},
		{text: githubRanges, parts: "importer actions", want: "192.0.2.7 198.51.100.0/24"},
		{text: awsRanges, parts: "service=ec2", want: "198.51.100.0/24 2001:db8::/32"},
		{text: awsRanges, parts: "service=EC2,S3 region=eu-west-1", want: "192.0.2.7 2001:db8::/32"},
		{text: awsRanges, parts: "prefixes service=EC2", want: "198.51.100.0/24"},
		{text: googleRanges, parts: "scope=asia-east1", want: "192.0.2.7 2001:db8::/32"},
		{text: `{"prefixes": [{"ipv4Prefix": "192.0.2.0/27"}]}`, want: "192.0.2.0/27"},
		{text: datadogRanges, parts: "webhooks", want: "192.0.2.7 2001:db8::/32"},
		{text: datadogRanges, parts: "aws:eu,prefixes_ipv6", want: "198.51.100.0/24 2001:db8::/32"},
		{text: datadogRanges, parts: "webhooks prefixes_ipv4", refusal: "prefixes_ipv4 is within webhooks"},
		{text: `{"a": {"v4": ["192.0.2.0/24"]}, "b": {"v4": ["198.51.100.0/24"]}}`, refusal: "--allow-wide:\n  --select a, b, v4"},
		{text: `[{"a": {"v4": ["192.0.2.0/24"]}, "b": {"v4": ["198.51.100.0/24"]}}]`, refusal: "choose a part"},
		{text: `{"a": {"b": [{"c": ["192.0.2.0/24"]}]}, "d": ["192.0.2.7"]}`, parts: "b", want: "192.0.2.0/24"},
		{text: `{"result": {"ipv4": [{"cidr": "192.0.2.0/24", "tags": ["a", "b"]}]}}`, want: "192.0.2.0/24"},
		{text: atlassianRanges, parts: "product=forge", want: "198.51.100.0/24"},
		{text: atlassianRanges, refusal: "--select product=forge, jira"},
		{text: `[{"first": "192.0.2.0", "last": "192.0.2.255", "range": "192.0.2.0/24"}]`, want: "192.0.2.0/24"},
		{text: githubRanges, refusal: "choose a part"},
		{text: githubRanges, parts: "hooks,wbe", refusal: "no entry has wbe and matches every --select; it has:\n  --select actions, hooks, importer"},
		{text: awsRanges, parts: "S3", refusal: "--select service=AMAZON, EC2, S3"},
		{text: awsRanges, parts: "service=S3 region=us-east-1", refusal: "no entry has region=us-east-1 and matches"},
		{text: "192.0.2.7", parts: "hooks", refusal: "no entry has hooks"},
		{text: "192.0.0.0/2", refusal: "line 1: 192.0.0.0/2 is a large part"},
	} {
		o := Options{Exempt: true, Selected: input.Selection{}}
		for part := range strings.FieldsSeq(test.parts) {
			if err := o.Selected.Add(part); err != nil {
				t.Fatal(err)
			}
		}
		if got, _ := loadWith(test.text, o); !strings.Contains(got, test.refusal) || test.want != "" && got != test.want {
			t.Errorf("%q of %.30q: got %s", test.parts, test.text, got)
		}
	}
}

func TestStartAndEnd(t *testing.T) {
	for want, texts := range map[string][]string{
		"192.0.2.1 192.0.2.2/31 192.0.2.4/30 192.0.2.8/31": {
			"192.0.2.1-192.0.2.9", "192.0.2.1 - 192.0.2.9 # spam", "192.0.2.1–192.0.2.9", "192.0.2.1 — 192.0.2.9",
			"192.0.2.1 TO 192.0.2.9", "192.0.2.1,192.0.2.9", `"192.0.2.1";"192.0.2.9";US`, "192.0.2.1\t192.0.2.9\t9",
			"192.0.2.1;192.0.2.9",
			"range,count\n192.0.2.1-192.0.2.9,5", "ip_from|ip_to\n192.0.2.1|192.0.2.9", "Start End\n192.0.2.1 192.0.2.9",
		},
		"192.255.255.255 193.0.0.0/31":    {"start_ip,reason,end_ip\n192.255.255.255,x,193.0.0.1", "from,to\n192.255.255.255,193.0.0.1"},
		"2001:db8::/112":                  {"2001:db8:: to 2001:db8::ffff", "2001:db8::,2001:db8::ffff"},
		"2001:db8::1/128 2001:db8::2/127": {"2001:db8::1-2001:db8::3"},
		"2001:db8::1 2001:db8::2/128":     {"2001:db8::1\n2001:db8::2/128"},
		"31.10.2.7":                       {"start,end\n31.10.2.7,", "ip,last\n31.10.2.7,31.10.2026", "31.10.2.7 - bad"},
	} {
		for _, text := range texts {
			if got, stderr := load(text); got != want || stderr != "" {
				t.Errorf("%q: got %s %s", text, got, stderr)
			}
		}
	}
}

func TestTitlesOfLists(t *testing.T) {
	for _, title := range []string{
		"Blocklist", "Bad hosts, 31.01.2026 09:00:00", "[draft]", "2026 report;;\n;;\nip;count", "offenders\nip",
		"indicator,reason",
	} {
		if got, stderr := load(title + "\n192.0.2.7\n"); got != "192.0.2.7" || !strings.Contains(stderr, "line 1 is skipped") {
			t.Errorf("%q: got %s %s", title, got, stderr)
		}
	}
}

func TestDamagedLists(t *testing.T) {
	for _, test := range [][2]string{
		{"192.0.2\n\n192.0.2.7", "line 1: "},
		{"Spam 192.0.2.1\n192.0.2.7", "line 1: "},
		{"From 192.0.2.1\n192.0.2.7", "line 1: "},
		{"192.0.2.9-192.0.2.1", "line 1: want a full address as the end"},
		{"192.0.2.1-2001:db8::", "line 1: want a full address as the end"},
		{"192.0.2.1-9", "line 1: want a full address as the end"},
		{"192.0.2.1 - 192.0.2.300", "line 1: want a full address as the end"},
		{"start,end\n192.0.2.1,19", "line 2: want a full address as the end"},
		{"start,end\n192.0.2.0", "line 2: want a full address as the end"},
		{"start,count\n192.0.2.0,256", "line 2: the header names 192.0.2.0 as a start"},
		{"start,size\n192.0.2.1,9", "want a column named end"},
		{"192.0.2.1,192.0.2.", "line 1: want one address"},
		{"2001:db8::,2001:db8:ff", "line 1: want one address"},
		{"192.0.2.1,198.51.100.7", "below the header start,end"},
		{"192.0.2.1,192.0.2.9,192.0.2.20", "line 1: want one address"},
		{"192.0.2.1-192.0.2.3,192.0.2.7-192.0.2.9", "line 1: want one address"},
		{"ip,last_ip\n192.0.2.1,192.0.2.9", "line 2: want one address"},
		{"ip count\n192.0.2.1 192.0.2.9 192.0.2.20", "line 2: want one address"},
		{"192.0.2.7,US,192.0.2.0/24", "line 1: want one address"},
		{"ipv4;ipv6\n192.0.2.7;\n;2001:db8::1", "line 3: the ; before the address"},
		{"src_ip,dst_ip\n192.0.2.1,192.0.2.9", "line 2: want one address"},
		{"IPs to block\n192.0.2.1 193.0.2.9", "line 2: want one address"},
		{"19.0.2.1-192.0.2.9", "--allow-wide"},
		{"0.0.0.0-255.255.255.255", "every address"},
		{awsRanges[:300], "line 5: want JSON"},
		{awsRanges + awsRanges, "other text follows"},
		{strings.Replace(awsRanges, "198.51.100.0/24", "none", 1), `line 6: want an IP address or a CIDR range, got "none"`},
		{`{"message": "too many requests", "ip": "192.0.2.7"}`, "it has no address"},
		{`[{"start": "192.0.2.1", "end": "192.0.2.9"}]`, "half of a range"},
		{`[{"ip": "192.0.2.0", "prefix": 24}]`, "half of a range"},
		{`[{"ip": "192.0.2.7", "cidr": "192.0.2.0/24"}]`, "half of a range"},
		{`[{"cidr": "192.0.2.0/24"}, {"network": "192.0.2.0", "mask": "255.255.0.0"}]`, "half of a range"},
		{`[["192.0.2.1", "192.0.2.9"]]`, "half of a range"},
		{strings.Repeat("[", 99), "16 levels"},
	} {
		if got, _ := load(test[0]); !strings.Contains(got, test[1]) {
			t.Errorf("%.60q: got %.200s, want %s", test[0], got, test[1])
		}
	}
}
