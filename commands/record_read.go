package commands

import (
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/rlserver/rlserver/ops/acl"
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
			c.W.Strings(name, r.Attrs[name])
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

func recordListCommand() Command {
	return Command{
		Name: "rl.client.list", Aliases: []string{"rl.clientlist"}, Group: groupRecords, Since: "0.3.0",
		Summary:    "Lists one page of client records, sorted by name.",
		Complexity: "O(count) per call, plus the skipped records that begin like one of the user's key patterns",
		Flags:      flagReadOnly, Keys: noKeys(), Category: sharedCategory("rl.client.list"),
		Args:  pageArgs(),
		Reply: "the array [next cursor, records]. Each record has the format of RL.CLIENT.GET",
		Help: []string{
			"The section on RL.POLICY.LIST explains CURSOR, MATCH and COUNT.",
			"A user who is restricted to certain clients sees only those clients' records.",
		},
		Run: runRecordList,
	}
}

func runRecordList(c *Call) error {
	records := c.records()
	p, err := c.readPage()
	if err != nil {
		return err
	}
	// The page examines no hidden record, because its cursor would reveal that name.
	for record := range visibleRecords(records, c.user, p.from) {
		if !p.examine(record.Name) {
			break
		}
		if p.pattern.Matches([]byte(record.Name)) {
			c.writeRecord(records, &record)
			p.listed++
		}
	}
	c.finishPage(p.begin, p.listed, p.next)
	return nil
}

// visibleRecords iterates over the records that user reaches, in name order, starting at from.
func visibleRecords(records *policy.Records, user *acl.User, from string) iter.Seq[policy.Record] {
	return func(yield func(policy.Record) bool) {
		for _, prefix := range user.KeyPrefixes() {
			for record := range records.From(max(from, prefix)) {
				if !strings.HasPrefix(record.Name, prefix) {
					break
				}
				if user.Reaches([]byte(record.Name)) && !yield(record) {
					return
				}
			}
		}
	}
}
