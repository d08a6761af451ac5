package owner

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"strings"

	"github.com/rlserver/rlserver/internal/base/wire"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/state"
)

// This file has all that nodes before 0.7.0 need. They send and execute four operations as RESP commands, and
// their errors have no codes. No other code may read the words of an error; tests/imports checks that.

// Older nodes look for these words, and for those of state.ErrNoRoom, so they must not change.
var (
	// ErrNotOwner means that the request reached a node that does not serve its slot.
	ErrNotOwner error = &Refusal{NotOwner, errors.New("this node does not serve the slot")}
	// ErrMalformed means that a request or its reply cannot be decoded.
	ErrMalformed error = &Refusal{Unknown, errors.New("cannot decode the forwarded request: upgrade this node or the sending node")}
)

// codeOfWords returns the code of an error that has arrived as text.
func codeOfWords(err error) Code {
	switch text := err.Error(); {
	case strings.Contains(text, ErrNotOwner.Error()):
		return NotOwner
	case strings.Contains(text, "upgrade this node"): // every release's refusal has these words
		return Unknown
	case strings.Contains(text, state.ErrNoRoom.Error()):
		return NoRoom
	}
	return Other
}

// Command is a RESP command for one slot. Package commands executes those of older nodes.
type Command struct {
	Proto    int    // the RESP version of the reply: 2 or 3
	Category string // the ACL category that the sender checked the client for
	Args     [][]byte
	Slot     uint16
	// Bucket and PolicyVersion are set if the command names a policy. The owner may
	// not know that policy yet, so the sender finds the bucket.
	Bucket        []byte
	PolicyVersion uint64
}

const opCommand byte = 3

// IsCommand reports whether a request is a Command.
func IsCommand(request []byte) bool { return len(request) > 0 && request[0] == opCommand }

func (c *Command) append(b []byte) []byte {
	b = wire.AppendBytes(append(b, opCommand, byte(c.Proto)), c.Category)
	b = binary.AppendUvarint(b, uint64(c.Slot))
	b = binary.AppendUvarint(wire.AppendBytes(b, c.Bucket), c.PolicyVersion)
	b = binary.AppendUvarint(b, uint64(len(c.Args)))
	for _, arg := range c.Args {
		b = wire.AppendBytes(b, arg)
	}
	return b
}

// ReadCommand decodes a Command. Its slices point into request.
func ReadCommand(request []byte) (c Command, err error) {
	r := wire.NewReader(request)
	r.Require(r.Byte() == opCommand)
	c.Proto, c.Category = int(r.Byte()), string(r.Bytes())
	c.Slot, c.Bucket = uint16(r.AtMost(MaxSlot)), r.Bytes()
	c.PolicyVersion = r.Uvarint()
	for range r.Count() {
		c.Args = append(c.Args, r.Bytes())
	}
	r.Require(len(c.Args) > 0)
	r.Require(c.Proto == 2 || c.Proto == 3)
	return c, endOfMessage(&r)
}

// commandFor returns the command with which every release executes op, or nil if there is none.
func commandFor(op Operation) *Command {
	b := op.Target()
	command := func(category, name, options string) *Command {
		// The owner goes by Command.Bucket, so any word can stand for a missing client or policy.
		c := &Command{Proto: 2, Category: category, Slot: b.Ref.Slot}
		words := append([]string{name, cmp.Or(string(b.Name), "-")}, strings.Fields(options)...)
		if b.Rule != nil {
			c.Bucket, c.PolicyVersion = b.Ref.Key, b.Rule.Version
			words = append(words, "POLICY", cmp.Or(b.Rule.Name, "-"))
		}
		for _, word := range words {
			c.Args = append(c.Args, []byte(word))
		}
		return c
	}
	switch op := op.(type) {
	case *Refund:
		return command("decide", "RL.REFUND", fmt.Sprint(op.Units))
	case *Reset:
		return command("admin", "RL.RESET", "")
	case *Inspect:
		return command("read", "RL.INSPECT", "")
	case *Pause:
		spec := b.Ref.Spec
		return command("decide", "RL.ALLOW",
			fmt.Sprintf("%d %dns %d ALGO %s PAUSE %dns", spec.Limit, spec.Window, spec.Burst, spec.Algorithm, op.Length))
	}
	return nil
}

// readText sets the results of op from the RESP reply to its command.
func readText(op Operation, reply string) (err error) {
	if line, failed := strings.CutPrefix(reply, "-"); failed {
		return refusalOfText(strings.TrimSpace(line))
	}
	switch op := op.(type) {
	case *Refund:
		op.Found = !strings.HasSuffix(reply, "$-1\r\n")
		_, err = fmt.Sscanf(strings.Replace(reply, "$-1", ":0", 1), "*2\r\n:%d\r\n:%d\r\n", &op.Returned, &op.Remaining)
	case *Reset:
		_, err = fmt.Sscanf(reply, ":%t\r\n", &op.Changed)
	case *Inspect:
		err = op.readText(reply)
	case *Pause:
		d := &op.Decision
		_, err = fmt.Sscanf(reply, "*5\r\n:0\r\n:%d\r\n:0\r\n:%d\r\n:%d\r\n", &d.Limit, &d.WaitMS, &d.ResetMS)
	}
	if err != nil {
		return ErrMalformed
	}
	return nil
}

func refusalOfText(line string) error {
	word, text, _ := strings.Cut(line, " ")
	err := errors.New(text)
	switch {
	case word == "TRYAGAIN":
		return &Refusal{TryAgain, err}
	case word == "LOADING":
		return &Refusal{Starting, err}
	case word != "ERR":
		return ErrMalformed
	case strings.HasPrefix(text, "unknown option"): // only a pause has an option that a release lacks
		err = &limit.ArgError{Arg: "PAUSE", Msg: "needs rlserver 0.6.0 or later on the key's owner; nothing was changed"}
	}
	return &Refusal{cmp.Or(codeOfWords(err), Invalid), err}
}

func (o *Inspect) readText(reply string) error {
	if o.Found = reply != "$-1\r\n"; !o.Found {
		return nil
	}
	// The key comes before these fields, and may hold any bytes.
	fields := strings.Join(strings.Fields(reply[max(strings.LastIndex(reply, "\r\nalgorithm\r\n"), 0):]), " ")
	fields, penalty, penalized := strings.Cut(fields, " $10 penalty_ms :")
	var algorithm string
	spec := &o.Info.Spec
	_, err := fmt.Sscanf(fields,
		"algorithm $%d %s $5 limit :%d $9 window_ms :%d $5 burst :%d $9 remaining :%d $8 reset_ms :%d $7 idle_ms :%d $5 bytes :%d",
		new(int), &algorithm, &spec.Limit, &spec.Window, &spec.Burst, &o.Info.Remaining, &o.Info.ResetMS, &o.Info.IdleMS, &o.Info.Bytes)
	if err == nil && penalized {
		_, err = fmt.Sscan(penalty, &o.PenaltyMS)
	}
	spec.Algorithm, _ = limit.ParseAlgorithm([]byte(algorithm))
	spec.Window *= millisecond
	o.FullIn = o.Info.ResetMS * millisecond
	return err
}
