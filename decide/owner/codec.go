package owner

import (
	"bytes"
	"encoding/binary"

	"github.com/rlserver/rlserver/internal/base/wire"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/snapshot"
	"github.com/rlserver/rlserver/state"
	"github.com/rlserver/rlserver/state/account"
)

// codec writes or reads the fields of a message, so that one function describes both directions.
type codec struct {
	reads bool
	in    wire.Reader // a writer ignores its failures, so both directions may call Require
	now   int64       // the time at which a request is read
	out   []byte
}

// field reads or writes *value.
func field[T any](c *codec, value *T, read func(*wire.Reader) T, write func([]byte, T) []byte) {
	if c.reads {
		*value = read(&c.in)
	} else {
		c.out = write(c.out, *value)
	}
}

// number is a uvarint from 0 to most.
func number[T uint16 | int64 | uint64](c *codec, n *T, most int64) {
	if c.reads {
		*n = T(c.in.AtMost(most))
	} else {
		c.out = binary.AppendUvarint(c.out, uint64(max(*n, 0)))
	}
}

// list is the rest of the message, as elements that each describes. A reader appends them to *all.
func list[T any](c *codec, all *[]T, each func(*T)) {
	for i := 0; c.more(i < len(*all)); i++ {
		if c.reads {
			i = len(*all)
			*all = append(*all, *new(T))
		}
		each(&(*all)[i])
	}
}

// more reports whether an optional end of the message is there. A writer passes whether it has one.
func (c *codec) more(has bool) bool {
	if c.reads {
		return c.in.Len() > 0 && c.in.Err() == nil
	}
	return has
}

func (c *codec) signed(all ...*int64) {
	for _, n := range all {
		field(c, n, (*wire.Reader).Varint, binary.AppendVarint)
	}
}

func (c *codec) unsigned(n *uint64) { field(c, n, (*wire.Reader).Uvarint, binary.AppendUvarint) }

func (c *codec) flag(set *bool) {
	field(c, set, func(r *wire.Reader) bool { return r.AtMost(1) == 1 }, wire.AppendBool)
}

// bytes is a string. What it reads points into the message.
func (c *codec) bytes(b *[]byte) { field(c, b, (*wire.Reader).Bytes, wire.AppendBytes) }

func (c *codec) key(bucket *policy.Ask) {
	number(c, &bucket.Slot, MaxSlot)
	c.bytes(&bucket.Key)
}

func (c *codec) spec(bucket *policy.Ask) {
	if c.reads {
		readSpec(&c.in, bucket)
	} else {
		c.out = appendSpec(c.out, bucket)
	}
}

// bucket is a Bucket without its names, which the owner does not need.
func (c *codec) bucket(b *Bucket) {
	ofPolicy, hasSpec := b.Rule != nil, b.HasSpec()
	c.key(&b.Ref)
	c.flag(&ofPolicy)
	c.flag(&hasSpec)
	if ofPolicy {
		if c.reads {
			b.Rule = new(policy.Rule)
		}
		c.unsigned(&b.Rule.Version)
	}
	if hasSpec {
		c.spec(&b.Ref)
	}
	if len(b.Ref.Key) == 0 {
		c.bytes(&b.Name)
	}
}

func (c *codec) info(info *state.Info) {
	stored := policy.Ask{Spec: info.Spec}
	c.spec(&stored)
	info.Spec = stored.Spec
	c.signed(&info.Remaining, &info.ResetMS, &info.IdleMS, &info.Bytes)
}

func (c *codec) decision(d *limit.Decision) {
	c.signed(&d.Allowed, &d.Limit, &d.Remaining, &d.WaitMS, &d.ResetMS)
}

func (c *codec) terms(t *account.Terms) {
	field(c, t, account.ReadTerms, func(b []byte, t account.Terms) []byte { return t.Append(b) })
}

// message is the rest of the request.
func (c *codec) message(m *Message) {
	if c.reads {
		c.in.Require(m.Read(c.in.Rest()) == nil)
	} else {
		c.out = m.Append(c.out)
	}
}

// section is the rest of the request, as a snapshot with one slot. A writer's error leaves it incomplete, and the
// owner refuses it.
func (c *codec) section(s *snapshot.Slot) {
	if !c.reads {
		b := bytes.NewBuffer(c.out)
		if w, err := snapshot.NewWriter(b, snapshot.Header{Written: s.Written}); err == nil {
			_ = w.Slot(s)
		}
		c.out = b.Bytes()
		return
	}
	var read *snapshot.Slot
	r, err := snapshot.NewReader(bytes.NewReader(c.in.Rest()), snapshot.At(c.now))
	if err == nil {
		read, err = r.Next()
	}
	if c.in.Require(err == nil); err == nil {
		*s = *read
	}
}
