package recordjson

import (
	"bytes"
	"encoding/hex"
	"encoding/json/jsontext"
	"maps"
	"slices"
	"strings"

	"github.com/rlserver/rlserver/policy"
)

// AppendRecord appends the fields of a record that are set, without the version and without the braces
// around them. nameField is the field for its name.
func AppendRecord(b []byte, nameField string, r *policy.Record) []byte {
	c := policy.RecordChange{Name: r.Name, Attrs: r.Attrs, AddKeys: r.Keys}
	if r.Tier != "" {
		c.Tier = &r.Tier
	}
	if r.Anchor != "" {
		c.Anchor = &r.Anchor
	}
	return appendFields(b, nameField, &c)
}

// AppendChange appends what Reader.Change reads as c, without Replace and IfVersion.
func AppendChange(b []byte, c *policy.RecordChange) []byte {
	b = appendFields(append(b, '{'), "name", c)
	if c.Delete {
		b = append(b, `, "delete": true`...)
	}
	return append(b, '}')
}

func appendFields(b []byte, nameField string, c *policy.RecordChange) []byte {
	b = appendField(b, nameField, c.Name)
	if c.Tier != nil {
		b = appendField(append(b, ", "...), "tier", *c.Tier)
	}
	if c.Anchor != nil {
		b = appendField(append(b, ", "...), "anchor", *c.Anchor)
	}
	if len(c.Attrs) > 0 {
		before := `, "attr": {`
		for _, name := range slices.Sorted(maps.Keys(c.Attrs)) {
			b = appendField(append(b, before...), name, c.Attrs[name])
			before = ", "
		}
		b = append(b, '}')
	}
	return appendHashes(appendHashes(b, "api_key_hash", c.AddKeys), "del_key", c.DelKeys)
}

func appendHashes(b []byte, field string, keys []policy.KeyHash) []byte {
	if len(keys) == 0 {
		return b
	}
	before := `, "` + field + `": ["`
	for _, key := range keys {
		b = hex.AppendEncode(append(b, before...), key[:])
		before = `", "`
	}
	return append(b, `"]`...)
}

// appendField cannot fail, because the texts of valid records are UTF-8. It escapes the spaces of a value
// that Trimmed would change.
func appendField(b []byte, name, value string) []byte {
	b, _ = jsontext.AppendQuote(b, name)
	start := len(b) + len(": ")
	b, _ = jsontext.AppendQuote(append(b, ": "...), value)
	if strings.TrimSpace(value) != value {
		return append(b[:start], bytes.ReplaceAll(b[start:], []byte(" "), []byte(escapedSpace))...)
	}
	return b
}
