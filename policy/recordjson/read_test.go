package recordjson

import (
	"bytes"
	"testing"

	"github.com/rlserver/rlserver/policy"
)

// FuzzChange checks that a valid change is written as it was read. The tests of admin cover the fields.
func FuzzChange(f *testing.F) {
	f.Add([]byte(`{"name": "a\"", "tier": null, "anchor": "2026-01-31", "attr": {"x": 1.0}, "api_key": ["k", "l"]}`))
	f.Add([]byte(`{"name": "a", "delete": true, "version": 7}`))
	f.Add([]byte(`{"clients": [{"name": "a", "grants": [{}]}], "next": "b"}`))
	f.Fuzz(func(t *testing.T, text []byte) {
		_, _ = ReadPage(text, func(*policy.Record) {})
		c, err := NewReader(text).Change()
		if err != nil || c.Check() != nil {
			return
		}
		written := AppendChange(nil, &c)
		again, err := NewReader(written).Change()
		if err != nil || !bytes.Equal(AppendChange(nil, &again), written) || again.Name != c.Name || len(again.AddKeys) != len(c.AddKeys) {
			t.Errorf("%s is written as %s, and read back as %+v, %v", text, written, again, err)
		}
	})
}
