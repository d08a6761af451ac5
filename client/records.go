package client

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/redis/rueidis"

	"github.com/rlserver/rlserver/internal/request/httprate"
)

// Record is what the server knows about a client. See docs/reference/records.md.
type Record struct {
	Name      string
	Tier      string
	Attrs     []Attr
	Anchor    string   // the billing date
	KeyHashes []string // see KeyHash
	Grants    []Grant  // those that have not ended
	Version   int64
}

// Grant raises a client's limit in a bucket until End.
type Grant struct {
	Bucket string // the policy's Bucket, or else its name
	Units  int64
	End    time.Time
}

// RecordChange creates a record, or changes the parts of it that it names.
type RecordChange struct {
	Name string
	// Tier and Anchor stay as they are if nil. An empty text removes them, or one of Attrs.
	Tier   *string
	Anchor *string // a billing date, such as "2026-01-31"
	Attrs  []Attr

	AddKeys      []string // API keys, of which the server stores only the hashes
	AddKeyHashes []string // see KeyHash
	DelKeyHashes []string // the keys to revoke

	Replace   bool   // removes everything that the change does not name
	IfVersion *int64 // the version that the record must have; 0 if it must not exist
}

// KeyHash returns the hash by which a record refers to an API key: its SHA-256 in hexadecimal.
func KeyHash(apiKey string) string { return httprate.Hash(apiKey) }

// SetRecord applies a change and returns the record's version. It returns ErrConflict if IfVersion is
// not met. Like DeleteRecord and SetGrant, it requires the right @clients or @admin.
func (c *Client) SetRecord(ctx context.Context, change RecordChange) (int64, error) {
	words := change.arguments()
	if err := checkSize("RL.CLIENT.SET", change.Name, words); err != nil {
		return 0, fmt.Errorf("%w: the change %w", ErrInvalid, err)
	}
	return c.command(ctx, "RL.CLIENT.SET", change.Name, words...).ToInt64()
}

// arguments returns the arguments of RL.CLIENT.SET that follow the name.
func (change *RecordChange) arguments() (words []string) {
	add := func(word string, values ...string) {
		for _, value := range values {
			words = append(words, word, value)
		}
	}
	add("APIKEY", change.AddKeys...)
	add("APIKEYHASH", change.AddKeyHashes...)
	add("DELKEY", change.DelKeyHashes...)
	if change.Tier != nil {
		add("TIER", *change.Tier)
	}
	if change.Anchor != nil {
		add("ANCHOR", *change.Anchor)
	}
	if change.IfVersion != nil {
		add("IFVERSION", strconv.FormatInt(*change.IfVersion, 10))
	}
	for _, attr := range change.Attrs {
		words = append(words, "ATTR", attr.Name, attr.Value)
	}
	if change.Replace {
		words = append(words, "REPLACE")
	}
	return words
}

// Record returns the named client's record, or false if it has none.
func (c *Client) Record(ctx context.Context, name string) (Record, bool, error) {
	return readReply(c.command(ctx, "RL.CLIENT.GET", name), "RL.CLIENT.GET", (*replyReader).record)
}

func (r *replyReader) record(reply rueidis.RedisMessage) Record {
	fields := r.fields(reply)
	record := Record{
		Name: fields.text("name"), Tier: fields.text("tier"), Attrs: fields.attrs(), Anchor: fields.text("anchor"),
		KeyHashes: fields.texts("api_key_hash"), Version: fields.integer("version"),
	}
	for _, item := range fields.array("grants") {
		grant := r.fields(item)
		end := time.UnixMilli(grant.integer("end_ms"))
		record.Grants = append(record.Grants, Grant{Bucket: grant.text("bucket"), Units: grant.integer("units"), End: end})
	}
	return record
}

// DeleteRecord deletes the named client's record and reports whether it existed.
func (c *Client) DeleteRecord(ctx context.Context, name string) (bool, error) {
	return c.command(ctx, "RL.CLIENT.DEL", name).AsBool()
}

// SetGrant raises the named client's limit in a FixedWindow policy by units, until its current window
// ends. It replaces the previous grant, so a retry is safe, and 0 removes it.
func (c *Client) SetGrant(
	ctx context.Context, name, policy string, units int64,
) (previous int64, end time.Time, err error) {
	result := c.command(ctx, "RL.GRANT", name, strconv.FormatInt(units, 10), "POLICY", policy)
	previous, endMS, err := readPair(result, "RL.GRANT")
	if err != nil {
		return 0, time.Time{}, err
	}
	return previous, time.UnixMilli(endMS), nil
}
