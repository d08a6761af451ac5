package recordfile

import (
	"fmt"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/policy"
)

// A spreadsheet that splits at another separator than the comma sees only the quotes of a row's first cell.
func TestExportHasNoFormulaAtAnySeparator(t *testing.T) {
	for _, test := range []struct{ text, first, later string }{
		{"a;=1+1", `"a;=1+1"`, `"a;'=1+1"`},
		{"a|@x;-1", `"a|@x;-1"`, `"a|'@x;'-1"`},
		{`a; "=1"`, `"a; ""=1"""`, `"a;' ""=1"""`},
		{"a;'=1", `"a;''=1"`, `"a;''=1"`},
		{"=a;＝1", `"'=a;＝1"`, `"'=a;'＝1"`},
		{"a,=1", `"a,=1"`, `"a,=1"`},
		{"a =1", `"a =1"`, `"a =1"`},
		{"a:=1", `"a:=1"`, `"a:=1"`},
		{"a;b's", `"a;b's"`, `"a;b's"`},
		{"Acme Inc:1", "Acme Inc:1", "Acme Inc:1"},
	} {
		records := (*policy.Records)(nil).Copy()
		c := policy.RecordChange{Name: test.text, Tier: &test.text, Attrs: map[string]string{"org": test.text}}
		if _, err := records.Apply(&c, 1, 0); err != nil {
			t.Fatal(err)
		}
		_, row, _ := strings.Cut(exported(records, WriteCSV), "\n")
		if want := fmt.Sprintf("%s,%s,,,%[2]s\n", test.first, test.later); row != want {
			t.Errorf("got %swant %s", row, want)
		}
		expectRoundTrip(t, records)
	}
}

func TestSeveralKeysInACell(t *testing.T) {
	for text, want := range map[string]string{
		"client,api_key\na,\"K1,K2\"\n":       "line 2",
		"client,api_key\na,K1;K2\n":           "line 2",
		"client;api_key\na;K1, K2\n":          "line 2",
		"client,api_key\na,K1\nb,K2|x\n":      "line 3",
		"client,api_key\na,K1，K2\n":           "line 2",
		"client,api_key\na,\"{K1,K2}\"\n":     "line 2",
		"client,api_key\na,K1 K2\n":           "line 2",
		"client,api_key\na,7|K1|8|K2\n":       "line 2",
		`{"client": "a", "api_key": "K1,K2"}`: "line 1",
	} {
		_, _, _, err := imported(nil, withKeys(text), false)
		if got := fmt.Sprint(err); !strings.HasPrefix(got, want+": api_key has a comma") || strings.Contains(got, secret) {
			t.Errorf("%q: got %v, want a refusal of %s", text, err, want)
		}
	}
	records := mustImport(t, nil, "client,api_key,tier\na, K1 ,\"x,y\"\na,K2+/=.:-,\na,7|K1,\n")
	if a, _ := records.Get("a"); len(a.Keys) != 3 {
		t.Errorf("got %d of 3 keys", len(a.Keys))
	}
}
