package recordfile

import (
	"fmt"
	"strings"
	"testing"
)

func TestStandInsForKeys(t *testing.T) {
	for key, cause := range map[string]string{
		"sk-...k1ab": "is masked", "sk_live_****abcd": "is masked", "•••• abcd": "is masked",
		"undefined": "stands for a missing value", "None": "stands for a missing value",
		"[object Object]": "stands for a missing value", "${API_KEY}": "is a variable",
	} {
		for _, format := range []string{"client,api_key\na,%q\n", "\n" + `{"client": "a", "api_key": ["k", %q]}`} {
			_, _, _, err := imported(nil, fmt.Sprintf(format, key), false)
			if !strings.HasPrefix(fmt.Sprint(err), "line 2: api_key "+cause) {
				t.Errorf("%q in %q: got %v", key, format, err)
			}
		}
	}
}

func TestJSONIsTrimmedAsCSVIs(t *testing.T) {
	const objects = `{"client": "w ", "tier": "\tpro", "anchor": " 2026-01-31\u00a0", "attr": {"zone": " eu west\n"}}`
	const want = "client,tier,anchor,api_key_hash,attr.zone\nw,pro,2026-01-31,,eu west\n"
	if got := exported(mustImport(t, nil, objects), WriteCSV); got != want {
		t.Errorf("got %swant %s", got, want)
	}

	var o Options
	if err := o.Select("status=active"); err != nil {
		t.Fatal(err)
	}
	if _, err := Read(strings.NewReader(`{"client": "w", "status": "active "}`), o); err != nil {
		t.Errorf("--select: %v", err)
	}

	spaced := mustImport(t, nil, `{"client": "w\u0020"}`)
	if _, found := spaced.Get("w "); !found {
		t.Error("an escaped space is lost")
	}
	expectRoundTrip(t, spaced)
}
