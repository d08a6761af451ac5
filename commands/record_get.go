package commands

import (
	"maps"
	"slices"

	"github.com/rlserver/rlserver/policy"
)

func recordGetCommand() Command {
	return Command{
		Name: "rl.client.get", Aliases: []string{"rl.clientget"}, Group: groupRecords, Since: "0.3.0",
		Summary:    "Shows a client's record as this node knows it.",
		Complexity: "O(log n) in the records",
		Flags:      flagReadOnly | flagFast | flagNames, Keys: oneKey(), Category: sharedCategory("rl.client.get"),
		Args:  []Arg{{Name: "name", Type: typeKey}},
		Reply: "a map, or null if the client has no record",
		Help: []string{
			"The map always has `name` and `version`. The fields `tier`, `attr`, `api_key_hash`, `anchor` (the " +
				"billing date) and `grants` appear only if they are set.",
			"`attr` is an array of [name, value] pairs, and `api_key_hash` is an array of the API keys' SHA-256 " +
				"hashes in hex.",
			"`grants` has a map for each current grant. In that map, `units` is the grant's size, and `end_ms` " +
				"its end in Unix milliseconds. `bucket` names the grant's policy. If several policies share " +
				"their counts (option BUCKET), the field has their common name.",
		},
		Run: runRecordGet,
	}
}

func runRecordGet(c *Call) error {
	records := c.records()
	if record, ok := records.Get(string(c.Args[1])); ok {
		c.writeRecord(records, &record)
	} else {
		c.W.Null()
	}
	return nil
}

// records returns the records and grants that this node knows.
func (c *Call) records() *policy.Records { return c.d.engine.Policies().Records() }

// writeRecord writes a map with r, and with its client's grants in records.
func (c *Call) writeRecord(records *policy.Records, r *policy.Record) {
	grants := slices.DeleteFunc(records.Grants(r.Name), func(g policy.Grant) bool { return g.End <= c.Now })
	set := bit(r.Tier != "") + bit(len(r.Attrs) > 0) + bit(len(r.Keys) > 0) + bit(r.Anchor != "") + bit(len(grants) > 0)
	c.W.Map(2 + int(set))
	c.field("name").BulkString(r.Name)
	c.field("version").Int(int64(r.Version))
	if r.Tier != "" {
		c.field("tier").BulkString(r.Tier)
	}
	if len(r.Attrs) > 0 {
		c.field("attr").Array(len(r.Attrs))
		for _, name := range slices.Sorted(maps.Keys(r.Attrs)) {
			c.writeLines([]string{name, r.Attrs[name]})
		}
	}
	if len(r.Keys) > 0 {
		c.field("api_key_hash").Array(len(r.Keys))
		for _, key := range r.Keys {
			c.W.BulkString(key.String())
		}
	}
	if r.Anchor != "" {
		c.field("anchor").BulkString(r.Anchor)
	}
	if len(grants) > 0 {
		c.field("grants").Array(len(grants))
		for _, g := range grants {
			c.W.Map(3)
			c.field("bucket").BulkString(g.Bucket)
			c.field("units").Int(g.Units)
			c.field("end_ms").Int(g.End / millisecond)
		}
	}
}
