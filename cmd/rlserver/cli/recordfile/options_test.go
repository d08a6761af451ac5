package recordfile

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// readExport returns the records of a file as CSV. Each flag is a value of --column or of --date-order. The
// policies are in Tokyo, nine hours ahead of UTC.
func readExport(text string, flags ...string) (csv string, notes []string, _ error) {
	o := Options{Zone: func() (*time.Location, error) { return time.LoadLocation("Asia/Tokyo") }}
	for _, flag := range flags {
		set := o.SetDateOrder
		if strings.Contains(flag, "=") {
			set = o.SetColumn
		}
		if err := set(flag); err != nil {
			return "", nil, err
		}
	}
	f, err := Read(strings.NewReader(text), o)
	if err != nil {
		return "", f.Notes, err
	}
	records, err := f.Records()
	return exported(records, WriteCSV), f.Notes, err
}

func TestBillingExports(t *testing.T) {
	const head = "client,tier,anchor\n"
	want := exported(mustImport(t, nil, head+"a,pro,2026-03-04T09:00\nb,free,2026-01-31\n"), WriteCSV)
	for name, test := range map[string]struct {
		text  string
		flags []string
		note  string
	}{
		"like Stripe": {
			"id,Customer ID,Customer Email,Plan,Created (UTC),Start Date (UTC)\n" +
				"sub_1,a,a@example.com,pro,2025-01-01 10:00,2026-03-04 00:00\n" +
				"sub_2,b,b@example.com,free,2025-01-01 10:00,2026-01-30 15:00\n",
			[]string{"client=Customer ID", "tier=plan", "anchor=Start Date (UTC)"},
			"Asia/Tokyo",
		},
		"like Chargebee": {
			"customers.id,customers.email,subscriptions.plan_id,subscriptions.started_at\n" +
				"a,a@example.com,pro,04-Mar-2026 09:00\nb,b@example.com,free,31-Jan-2026 00:00\n",
			[]string{"client=customers.id", "tier=subscriptions.plan_id", "anchor=subscriptions.started_at"},
			"",
		},
		"like Paddle": {
			"customer_id;tier;first_billed_at\na;pro;2026-03-04T00:00:00.123456Z\nb;free;2026-01-30T10:00:00-05:00\n",
			[]string{"client=customer_id", "anchor=first_billed_at"},
			"Asia/Tokyo",
		},
		"JSON": {
			`[{"customer": "a", "tier": "pro", "billing_cycle_anchor": 1772582400, "items": {"data": []}},
			  {"customer": "b", "tier": "free", "billing_cycle_anchor": 1769785200}]`,
			[]string{"client=customer", "anchor=billing_cycle_anchor"},
			"Asia/Tokyo",
		},
		"Client is not the client": {
			"Client,ID,tier,anchor\na@example.com,a,pro,2026-03-04 09:00\nb@example.com,b,free,2026-01-31\n",
			[]string{"client=ID"},
			"",
		},
		"month first":  {head + "a,pro,3/4/2026 9:00\nb,free,1/31/2026\n", nil, "order of 1/31/2026 in line 3"},
		"day first":    {head + "b,free,31/01/2026\na,pro,04/03/2026 9:00\n", nil, "order of 31/01/2026 in line 2"},
		"dots":         {head + "a,pro,3/4/2026 9:00\nb,free,1/31/2026\nb,,31.1.2026\n", nil, "order of 1/31/2026"},
		"short years":  {head + "a,pro,04/03/26 9:00\nb,free,31/01/26\n", []string{"dmy"}, ""},
		"year first":   {head + "a,pro,26/03/04 9:00\nb,free,26/01/31\n", []string{"YMD"}, ""},
		"mixed, clear": {head + "a,pro,2026-03-04 09:00\nb,free,1/31/2026\nb,,31/1/2026\n", nil, "different orders"},
	} {
		got, notes, err := readExport(test.text, test.flags...)
		if got != want || err != nil {
			t.Errorf("%s: got %s, %v", name, got, err)
		}
		if len(notes) != min(len(test.note), 1) || !strings.Contains(fmt.Sprint(notes), test.note) {
			t.Errorf("%s: notes %q, want %q", name, notes, test.note)
		}
	}
}

func TestColumnsOfKeysAndAttributes(t *testing.T) {
	want := exported(mustImport(t, nil, "client,api_key,attr.region\na,k,eu\n"), WriteCSV)
	got, _, err := readExport("client,Token,Country\na,k,eu\n", "api_key=Token", "attr.region=Country")
	if got != want || err != nil {
		t.Errorf("got %s, %v", got, err)
	}
}

func TestRefusedExports(t *testing.T) {
	const head = "client,anchor\n"
	for _, test := range []struct{ text, flags, want string }{
		{head + "a,3/4/2026\nb,5/5/2026\n", "", "line 2: anchor 3/4/2026 is ambiguous"},
		{head + "a,3/4/2026\nb,31.1.2026\n", "", "line 2: anchor 3/4/2026 is ambiguous"},
		{head + "a,1/31/2026\nb,3/4/2026\nc,31/1/2026\n", "", "1/31/2026 in line 2 and 31/1/2026 in line 4"},
		{head + "a,3/4/2026\nb,1/31/2026\n", "dmy", "line 3: anchor 1/31/2026 is not in the order"},
		{head + "a,03.04.2026\n", "mdy", "line 2: anchor 03.04.2026 is not in the order"},
		{head + "a,2026-01-31\n", "dmy", "--date-order has no effect"},
		{head + "a,1769785200000\n", "", "line 2: anchor must be"},
		{head + "a,9999999999\n", "", "line 2: "},
		{head + "a,2026-01-31 09:00 CST\n", "", "line 2: anchor must be"},
		{head + "a,2026-01-31T09:00+25:00\n", "", "line 2: anchor must be"},
		{"client,Start\na,3/4/2026\n", "dmy", "line 1: --date-order needs the column anchor"},
		{"ID,Plan\na,pro\n", "", "--column client=HEADER"},
		{"ID,Plan\na,pro\n", "client=Name", `has the header "Name"`},
		{"ID,Plan\na,pro\n", "client=ID tier=Price", `line 1: --column tier: there is no column "Price"; the file has "ID", "Plan"`},
		{"ID,id\na,b\n", "client=ID", "columns 1 and 2 are both"},
		{`{"id": "a"}`, "client=id tier=plan", `there is no column "plan"`},
		{`{"id": "a"}`, "client=name", `line 1: client is empty: "name" has no value`},
		{head, "plan=Plan", "want FIELD=HEADER"},
		{head, "tier=", "want FIELD=HEADER"},
		{head, "tier=A tier=B", `already has the column "A"`},
		{head, "tier=A client=a", "already read as tier"},
		{head, "us", "want dmy, mdy or ymd"},
	} {
		if _, _, err := readExport(test.text, strings.Fields(test.flags)...); !strings.Contains(fmt.Sprint(err), test.want) {
			t.Errorf("%q with %s: got %v, want %s", test.text, test.flags, err, test.want)
		}
	}
}

// The export of an accepted file needs no options, and has the same records.
func FuzzBillingExport(f *testing.F) {
	f.Add("ID,Start (UTC)\na,3/4/2026\nb,1/31/2026 9:00 PM +05:30\nc,1769785200\n")
	f.Fuzz(func(t *testing.T, text string) {
		got, _, err := readExport(text, "client=ID", "anchor=Start (UTC)")
		if again, _, _ := readExport(got); err == nil && again != got {
			t.Errorf("%q gives %q, and then %q", text, got, again)
		}
	})
}
