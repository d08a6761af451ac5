package recordfile

import (
	"bytes"
	"encoding/csv"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/rlserver/rlserver/policy"
)

// secret begins every API key in these tests.
const secret = "sk_live_4eC39HqLyj"

// withKeys replaces K1 and K2 with two keys, and H1 and H2 with their hashes.
func withKeys(text string) string {
	one, _ := policy.HashKey([]byte(secret + "1"))
	two, _ := policy.HashKey([]byte(secret + "2"))
	return strings.NewReplacer("K1", secret+"1", "K2", secret+"2", "H1", one.String(), "H2", two.String()).Replace(text)
}

// imported returns existing after the changes of a file.
func imported(existing *policy.Records, text string, replace bool) (*policy.Records, Plan, []string, error) {
	f, err := Read(strings.NewReader(text), Options{})
	if err != nil {
		return nil, Plan{}, f.Notes, err
	}
	plan, err := f.Plan(existing.From(""), replace)
	if err != nil {
		return nil, plan, f.Notes, err
	}
	records := existing.Copy()
	for c := range plan.Changes {
		if _, err := records.Apply(&c.RecordChange, 1, 0); err != nil {
			panic(fmt.Sprint("a planned change fails: ", err))
		}
	}
	return records, plan, f.Notes, nil
}

func exported(records *policy.Records, write func(io.Writer, []policy.Record) error) string {
	var text strings.Builder
	_ = write(&text, slices.Collect(records.From("")))
	return text.String()
}

func mustImport(t *testing.T, existing *policy.Records, text string) *policy.Records {
	t.Helper()
	records, _, _, err := imported(existing, withKeys(text), false)
	if err != nil {
		t.Fatal(err)
	}
	return records
}

func inUTF16(text string) string {
	b := []byte{0xff, 0xfe}
	for _, unit := range utf16.Encode([]rune(text)) {
		b = append(b, byte(unit), byte(unit>>8))
	}
	return string(b)
}

func TestSpreadsheets(t *testing.T) {
	const head = "client,tier,api_key,anchor,attr.region\n"
	const rows = "Müller’s,pro,K1,2026-01-31,eu\nMüller’s,,K2,,\n42,free,,,\n"
	const plain = head + rows
	with := func(pairs ...string) string { return strings.NewReplacer(pairs...).Replace(plain) }
	const object = `{"client": "Müller’s", "tier": "pro", "api_key": ["K1", "K2"], "anchor": "2026-01-31", "attr": {"region": "eu"}}`
	want := exported(mustImport(t, nil, plain), WriteCSV)
	if !strings.Contains(want, withKeys("\nMüller’s,pro,2026-01-31,H1,eu\n")) || !strings.Contains(want, withKeys("H2")) {
		t.Fatalf("the plain file gives %s", want)
	}
	for name, test := range map[string]struct{ file, note string }{
		"semicolons":     {with(",", ";"), ""},
		"tabs":           {with(",", "\t"), ""},
		"bars":           {with(",", " | "), ""},
		"sep":            {"sep=;\n" + with(",", ";"), "the header is in line 2"},
		"CRLF":           {with("\n", "\r\n"), ""},
		"CR":             {with("\n", "\r"), ""},
		"BOM":            {"\ufeff" + plain, ""},
		"UTF-16":         {inUTF16(withKeys(with(",", "\t", "\n", "\r\n"))), ""},
		"headers":        {"Client ,TIER,\"API\nKey\", Anchor,Attr.Region\n" + rows, `"Attr.Region" is read as "attr.region"`},
		"title":          {"Client,,,,\n\"Q1, 5\" wide\n\n" + plain, "the header is in line 4"},
		"title in []":    {"[draft]\n" + plain, "the header is in line 2"},
		"empty rows":     {"\n" + with("\n", "\n,,,,\n \n\n"), ""},
		"empty columns":  {"," + with("\n", ",,\n,"), ""},
		"no header cell": {with("eu\n", "eu,x\n", "region\n", "region,\n"), "column 6 has no header"},
		"quotes":         {with("pro", ` "pro"`, "K1", `"K1"`), ""},
		"short rows":     {with(",,\n", "\n"), ""},
		"joined files":   {plain + plain, ""},
		"NULL":           {with("free,,,", `free,NULL,\N,NULL`), ""},
		"hashes":         {with("api_key", "api-key-hash", "K1", strings.ToUpper(withKeys("H1")), "K2", `\xH2`), ""},
		"typo":           {with("region\n", "region,teir\n"), `column 6 "teir" is skipped; did you mean tier?`},
		"attr_":          {with("region\n", "region,attr_zone\n"), "did you mean attr.NAME?"},
		"secret header":  {with("region\n", "region,K1\n"), "column 6 (not shown"},
		"JSON Lines":     {object + "\n\n" + `{"Client": 42.0, "tier": "free", "api_key": null, "x": [{}]}`, `field "x" is skipped`},
		"JSON list":      {"[\n" + object + ",\n" + `{"client": "42", "tier": "free", "attr.region": "", "attr": null}]`, ""},
	} {
		t.Run(name, func(t *testing.T) {
			records, _, notes, err := imported(nil, withKeys(test.file), false)
			if got := exported(records, WriteCSV); err != nil || got != want {
				t.Errorf("got %s, %v, want %s", got, err, want)
			}
			all := strings.Join(notes, "\n")
			if !strings.Contains(all, test.note) || test.note == "" && all != "" || strings.Contains(all, secret) {
				t.Errorf("the notes are %q, want %q", all, test.note)
			}
		})
	}
}

func TestErrors(t *testing.T) {
	var manyKeys strings.Builder
	for i := range policy.MaxRecordKeys {
		fmt.Fprintf(&manyKeys, "old,%s-%d\n", secret, i)
	}
	existing := mustImport(t, nil, "client,api_key\nold,K2\n")
	for _, test := range []struct{ file, want string }{
		{"acme,pro,K1\n", "no header"},
		{"customer,kind,key\na,Client,K1\nb,Client,K2\n", "line 3: the client is \"client\""},
		{"PK\x03\x04...", `save the sheet as "CSV UTF-8"`},
		{"\x1f\x8b...", "gunzip"},
		{"client\nMüller\nM\xfcller\n", "line 3: the text is not UTF-8"},
		{"{\"client\": \"a\"}\n\xa3", "line 2: the text is not UTF-8"},
		{"\nclient,API Key,api_key\n", `line 2: columns 2 and 3 are both "api_key"`},
		{"client,attr.address\n", "line 1: column 2: ATTR of a record"},
		{"title\nclient,api_key\n\n,K1\n", "line 4: client is empty"},
		{"client,note,tier\na,\"two\nlines\",pro\na,,free\n", "line 4: tier differs from an earlier row of this client, whose first row is in line 2"},
		{"client,attr.a\nx,1\nx,\nx,2\n", "line 4: attr.a differs"},
		{"client,tier\na,pro,K1\n", "line 2: want 2 cells separated by ',', as in the header, got 3"},
		{"client,api_key\na;K1\n", "line 2: want 2 cells"},
		{"client\na\tb K1\"\n", "line 2: bare \""},
		{"client,tier\na,pro\tK1\n", "line 2: tier has the unprintable character U+0009"},
		{"client,note\na,\"open\nb,\n", "line 2: extraneous or missing \""},
		{"client,api_key_hash\na,K1\n", "line 2: api_key_hash must be a key's SHA-256"},
		{"client,anchor\na,K1\n", "line 2: anchor must be a date"},
		{"client,anchor\na,03/04/2026\n", "line 2: anchor 03/04/2026 is ambiguous; write 2026-04-03 or 2026-03-04"},
		{"client;api_key\na;4,56E+15\n", "line 2: api_key is a number that a spreadsheet has rounded"},
		{"client,api_key\na,#N/A\n", "line 2: api_key is #N/A"},
		{"client,api_key\na,K1\nb,\nb,K1\n", "line 4: another client has the same API key in line 2"},
		{"client,api_key\nz,K2\nb,K1\na,K1\n", "line 2: the API key belongs to client \"old\"; move it with clients set\nline 4: another"},
		{"client,api_key\na,K1\na,K2\n", `line 3: the API key belongs to client "old"`},
		{"client,api_key\n" + manyKeys.String(), `line 2: client "old" may have at most 1000 API keys`},
		{"client,api_key\n" + manyKeys.String() + "old,K1\n", "line 1002: a client may have at most 1000"},
		{"client,tier\n" + strings.Repeat(",pro\n", 25), "line 21: client is empty\nand 5 more"},
		{`{"client": "a"}` + "\n\n" + `{"client": "b", "api_key": K1}`, "line 3: field \"api_key\": invalid JSON"},
		{`{"client": "a"}` + "\n" + `{"client": "b", "anchor": "K1"}` + "\n" + `{}`, "2 errors:\nline 2: anchor must be"},
		{`{"client": "a", "attr.x": "1", "attr": {"x": "2"}}`, `line 1: "attr.x" is given twice`},
		{`{"client": "a", "api_key": 1.23e15}`, "want a string"},
		{`{"client": ["a", "b"]}`, "want a string"},
		{`{"attr": {"x": true}, "client": false}`, `"client": want a string`},
		{`{"client": "a"} "K1"`, "want an object"},
		{`{"client": "a"`, "incomplete"},
		{`{"K1": "a", "sk_1": "b"}`, "line 1: client is empty"},
	} {
		_, _, notes, err := imported(existing, withKeys(test.file), false)
		if err == nil || !strings.Contains(err.Error(), test.want) || strings.Contains(fmt.Sprint(notes, err), "sk_") {
			t.Errorf("%.80q: %v %v\nwant %s, and no key", test.file, err, notes, test.want)
		}
	}
}

func TestTotalIsNoted(t *testing.T) {
	_, plan, notes, err := imported(nil, "client\nACME\nacme\nTotal\n", false)
	if err != nil || plan.Added != 3 || len(notes) != 1 || !strings.Contains(notes[0], "line 4 looks like a total") {
		t.Errorf("%d added, %q, %v", plan.Added, notes, err)
	}
}

func readAnchor(text string) (string, error) {
	records, _, _, err := imported(nil, "client;anchor\na;"+text, false)
	record, _ := records.Get("a")
	return record.Anchor, err
}

func TestDates(t *testing.T) {
	for want, texts := range map[string][]string{
		"2026-01-31": {
			"31.01.2026", "31.1.26", "1/31/2026", "31/01/2026", "1/31/26", "2026/1/31", "31-Jan-26", "January 31, 2026",
			"20260131", "2026-01-31 00:00:00", "1/31/2026 12:00:00 AM",
		},
		"2026-01-31T09:00": {"2026-01-31 09:00:00", "2026-01-31T09:00:00.123", "31.01.2026 9:00", "1/31/2026 9:00 am"},
		"2026-04-03":       {"03.04.2026"},
		"2026-04-04":       {"4/4/2026"},
		"":                 {"03/04/2026", "3-4-2026", "31/01/26", "46053", "2026-02-30"},
		"2026-01-12T09:00": {
			"1768208400", "1768208400.5", "2026-01-12T09:00:00Z", "2026-01-12t09:00z", "2026-01-12 10:00:00.1+01",
			"2026-01-12 09:00:00 UTC", "2026-01-12T05:30-03:30", "2026-01-12 14:45:00 +0545", "2026-01-11T23:00-10",
			"Jan 12, 2026, 10:00 AM GMT+1", "2026-01-12 09:00:00 +0000 UTC", "2026-01-12T08:30-00:30",
		},
	} {
		for _, text := range texts {
			if got, err := readAnchor(text); got != want || (err != nil) != (want == "") {
				t.Errorf("readAnchor(%q) = %q, %v, want %q", text, got, err, want)
			}
		}
	}
}

func TestPlan(t *testing.T) {
	existing := mustImport(t, nil, "client,tier,api_key,attr.a,attr.B\nkept,pro,K1,1,2\nsame,,,,\nz,,K2,,\n")
	const head = "client,tier,anchor,api_key_hash,"
	for _, test := range []struct {
		file         string
		replace      bool
		counts, want string
	}{
		{"", false, "0 0 0 0", head + "attr.B,attr.a\nkept,pro,,H1,2,1\nsame,,,,,\nz,,,H2,,\n"},
		{"client,api_key,attr.a\nkept,,\nsame,,\n", false, "0 1 1 0", head + "attr.B\nkept,pro,,H1,2\nsame,,,,\nz,,,H2,\n"},
		{"client,api_key,tier\nkept,\n", true, "0 0 1 2", head + "attr.B,attr.a\nkept,pro,,H1,2,1\n"},
		{`{"client": "kept", "tier": null, "attr": {"B": null}}`, true, "0 1 0 2", head + "attr.a\nkept,,,H1,1\n"},
		{"client,api_key\nb,K2\na,K1\n", true, "2 0 0 3", "client,tier,anchor,api_key_hash\na,,,H1\nb,,,H2\n"},
	} {
		records, p, _, err := imported(existing, withKeys(test.file), test.replace)
		counts, got := fmt.Sprint(p.Added, p.Changed, p.Unchanged, p.Deleted), exported(records, WriteCSV)
		if err != nil || counts != test.counts || got != withKeys(test.want) {
			t.Errorf("%q: %s, %v\n%swant %s\n%s", test.file, counts, err, got, test.counts, test.want)
		}
	}
}

// expectRoundTrip checks that both exports have no formula, restore the records, and change nothing.
func expectRoundTrip(t *testing.T, records *policy.Records) {
	t.Helper()
	want := exported(records, WriteJSONLines)
	table := exported(records, WriteCSV)
	rows, err := csv.NewReader(strings.NewReader(table)).ReadAll()
	if err != nil || slices.ContainsFunc(slices.Concat(rows...), func(cell string) bool { return strings.IndexAny(cell, "=+-@\t ") == 0 }) {
		t.Errorf("the export may run as a formula: %q, %v", table, err)
	}
	for _, file := range []string{want, table} {
		restored, _, _, err := imported(nil, file, false)
		if got := exported(restored, WriteJSONLines); err != nil || got != want {
			t.Errorf("%q is read as %s, %v, want %s", file, got, err, want)
		}
		if _, plan, _, err := imported(records, file, false); err != nil || plan.Len() > 0 {
			t.Errorf("%q makes %d changes, %v", file, plan.Len(), err)
		}
	}
}

func FuzzRead(f *testing.F) {
	f.Add([]byte("title\nClient;Tier;API Key;anchor;attr.x\na;'=1;k;1/31/2026;\"x\"\"\"\na;;l\n"))
	f.Add([]byte(`{"client": "a", "api_key": ["k", 1], "attr": {"x": true}, "y": {}}` + "\n" + `[{"client": 2}]`))
	f.Add([]byte(inUTF16("client\ttier\r\nä\tpro\r\n")))
	f.Fuzz(func(t *testing.T, raw []byte) {
		records, _, notes, err := imported(nil, string(raw), false)
		if text := fmt.Append(nil, notes, err); bytes.ContainsAny(text, "\x1b\r\x00") {
			t.Errorf("a message may control a terminal: %q", text)
		}
		if err != nil {
			return
		}
		if _, plan, _, err := imported(records, string(raw), false); err != nil || plan.Len() > 0 {
			t.Errorf("a second import makes %d changes, %v", plan.Len(), err)
		}
		expectRoundTrip(t, records)
	})
}

func FuzzRoundTrip(f *testing.F) {
	f.Add("=cmd()", "'+1", "Region", " a;\"b\", ", "key")
	f.Add("1.23E+15", "NULL", "a.b", "#N/A", "")
	f.Add("client", "tier", "x", `\.`, "")
	f.Fuzz(func(t *testing.T, name, tier, attr, value, key string) {
		c := policy.RecordChange{Name: name, Tier: &tier, Attrs: map[string]string{attr: value}}
		if hash, err := policy.HashKey([]byte(key)); err == nil {
			c.AddKeys = []policy.KeyHash{hash, {}}
		}
		records := mustImport(t, nil, "client,anchor\nother,2026-01-31 09:00\n")
		if _, err := records.Apply(&c, 1, 0); err == nil {
			expectRoundTrip(t, records)
		}
	})
}
