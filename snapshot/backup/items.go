package backup

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/rlserver/rlserver/internal/base/wire"
	"github.com/rlserver/rlserver/internal/base/yield"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/policy/envoyconfig"
	"github.com/rlserver/rlserver/policy/recordjson"
	"github.com/rlserver/rlserver/snapshot"
	"github.com/rlserver/rlserver/state"
)

// grant is the JSON of a policy.Grant.
type grant struct {
	Client string `json:"client"`
	Bucket string `json:"bucket"`
	Units  int64  `json:"units"`
	From   int64  `json:"from_ns"`
	End    int64  `json:"end_ns"`
}

// Replicated writes the policies, domains, client records and grants.
func (w *Writer) Replicated(view *policy.View, domains *envoyconfig.Set) {
	for _, rules := range byBucket(slices.Collect(view.From(""))) {
		var items [][]byte
		for _, rule := range rules {
			w.slice.Check()
			items = append(items, rule.AppendJSON(nil))
		}
		w.add(KindPolicies, items...)
	}
	for _, d := range domains.All() {
		w.add(KindDomains, []byte(d.Text))
	}
	var item []byte
	for record := range view.Records().From("") {
		item = recordjson.AppendRecord(append(item[:0], '{'), "name", &record)
		w.add(KindClients, appendFormerDate(append(item, '}'), &record, w.begun))
	}
	for g := range view.Records().AllGrants() {
		item, _ = json.Marshal(grant(g)) // strings and integers cannot fail
		w.add(KindGrants, item)
	}
}

// byBucket sorts rules, and groups those that share their buckets, which can only change together.
func byBucket(rules []*policy.Rule) (groups [][]*policy.Rule) {
	slices.SortStableFunc(rules, func(a, b *policy.Rule) int { return cmp.Compare(a.BucketName(), b.BucketName()) })
	first := 0
	for i, rule := range rules {
		if i+1 == len(rules) || rules[i+1].BucketName() != rule.BucketName() {
			groups, first = append(groups, rules[first:i+1]), i+1
		}
	}
	return groups
}

// Buckets writes a chunk: a complete stream of package snapshot.
func (w *Writer) Buckets(chunk []byte) error {
	w.add(KindBuckets, chunk)
	return w.err
}

// Contents holds the decoded items of a part.
type Contents struct {
	Policies []*policy.Rule
	Domains  []*envoyconfig.Domain
	Clients  []policy.RecordChange // each creates a record
	Grants   []policy.Grant

	Chunks  [][]byte // they point into the part
	Buckets int64    // in all chunks
	Percent int      // of all slots, up to that of the last bucket

	formerDates map[string]formerDate // by client
}

// Decode decodes and checks all items of p.
func (p *Part) Decode() (*Contents, error) {
	c := &Contents{}
	add, known := map[Kind]func([]byte) error{
		KindPolicies: c.addPolicy,
		KindDomains:  c.addDomain,
		KindClients:  c.addClient,
		KindGrants:   c.addGrant,
		KindBuckets:  c.addChunk,
	}[p.Kind]
	if !known {
		return nil, fmt.Errorf("the backup has a part of the unknown kind %d", p.Kind)
	}
	var slice yield.Slice
	for r := wire.NewReader(p.items); r.Len() > 0; slice.Check() {
		item := r.Bytes()
		err := r.Err()
		if err == nil {
			err = add(item)
		}
		if err != nil {
			return nil, fmt.Errorf("the backup has an item that this release cannot read: %w", err)
		}
	}
	return c, nil
}

func (c *Contents) addPolicy(item []byte) error {
	rule, err := policy.Reread(item)
	if err != nil {
		return err
	}
	if rule.ExpiresIn != 0 { // as in the Raft log
		return fmt.Errorf("policy %s: EXPIRES must be a time", rule.Name)
	}
	c.Policies = append(c.Policies, rule)
	return nil
}

func (c *Contents) addDomain(item []byte) error {
	if len(item) > envoyconfig.MaxBytes {
		return fmt.Errorf("a domain has %d bytes; at most %d are allowed", len(item), envoyconfig.MaxBytes)
	}
	d, err := envoyconfig.Compile(string(item))
	c.Domains = append(c.Domains, d)
	return err
}

func (c *Contents) addClient(item []byte) error {
	item, former, _ := bytes.Cut(item, []byte("\n"))
	r := recordjson.NewReader(item)
	change, err := r.Change()
	change.Replace = true // which also makes Check refuse a deletion
	c.Clients = append(c.Clients, change)
	return cmp.Or(err, r.End(), change.Check(), c.addFormerDate(change.Name, former))
}

func (c *Contents) addGrant(item []byte) error {
	var g grant
	if err := json.Unmarshal(item, &g); err != nil {
		return err
	}
	client := policy.RecordChange{Name: g.Client}
	if client.Check() != nil || g.Bucket == "" || g.Units < 1 || g.Units > limit.MaxUnits || g.From < 0 || g.End < g.From {
		return errors.New("a grant is invalid")
	}
	c.Grants = append(c.Grants, policy.Grant(g))
	return nil
}

func (c *Contents) addChunk(item []byte) error {
	c.Chunks = append(c.Chunks, item)
	return ReadChunk(item, AsWritten, func(section *snapshot.Slot) error {
		c.Buckets += int64(len(section.Records))
		c.Percent = 100 * (int(section.Slot) + 1) / state.Slots
		return nil
	})
}

// AsWritten is the snapshot.Clock that leaves times as they are.
func AsWritten(written int64) int64 { return written }

// ReadChunk passes the sections of a chunk to use, which must not keep their keys. It refuses deletions,
// and keys that are in another slot than their own.
func ReadChunk(chunk []byte, clock snapshot.Clock, use func(*snapshot.Slot) error) error {
	r, err := snapshot.NewReader(bytes.NewReader(chunk), clock)
	if err != nil {
		return err
	}
	for {
		section, err := r.Next()
		switch {
		case errors.Is(err, io.EOF) && r.Ended() && r.Counts().Lost == 0:
			return nil
		case errors.Is(err, io.EOF):
			return errors.New("a chunk of buckets is incomplete")
		case err != nil:
			return err
		}
		misplaced := func(b state.Record) bool { return b.Gone || !b.Policy && state.Slot(b.Key) != section.Slot }
		if slices.ContainsFunc(section.Records, misplaced) {
			return fmt.Errorf("slot %d has a deletion, or a key of another slot", section.Slot)
		}
		if err := use(section); err != nil {
			return err
		}
	}
}
