package decide

import (
	"bytes"

	"github.com/rlserver/rlserver/internal/report/bucketname"
	"github.com/rlserver/rlserver/policy"
)

// NamedBucket is the bucket that a refund or a reset names: a key of Allow, or a client's bucket in one
// policy.
type NamedBucket struct {
	Name []byte       // the key, or the client if Rule is set
	Rule *policy.Rule // nil for a key
	Ref  policy.Ask   // has no spec for a key
}

// KeyBucket returns the bucket of a key of Allow.
func (e *Engine) KeyBucket(key []byte) NamedBucket {
	return NamedBucket{Name: key, Ref: policy.Ask{Slot: e.cfg.Ownership.Slot(key), Key: key}}
}

// PolicyBucket returns the bucket that the policy with the given name charges for a request. It fails
// with ErrInvalid if there is no such policy, if it has no buckets, or if about lacks one of its PER attributes.
// It applies the client's record to about.
func (e *Engine) PolicyBucket(name []byte, about *policy.Request) (NamedBucket, error) {
	view, err := e.Policies()
	if err != nil {
		return NamedBucket{}, err
	}
	rule, err := ruleWithBuckets(view, name, about.Now)
	if err != nil {
		return NamedBucket{}, err
	}
	if _, err := Identify(view, about); err != nil {
		return NamedBucket{}, err
	}
	if attr := rule.Lacks(about); attr != "" {
		return NamedBucket{}, errorf(ErrInvalid, "policy %s counts by %s, which is not given", Quote(name), attr)
	}
	if about.LoosePath {
		for _, pick := range view.Resolve(about, nil) {
			if pick.Rule == rule || pick.Shadow == rule {
				about = new(looseRequest).of(&pick, rule, about)
			}
		}
	}
	bucket, err := e.Bucket(rule, about)
	return NamedBucket{Name: about.Client, Rule: rule, Ref: bucket}, err
}

func ruleWithBuckets(view *policy.View, name []byte, now int64) (*policy.Rule, error) {
	rule := view.Active(string(name), now)
	if rule == nil {
		return nil, errorf(ErrInvalid, "no policy is named %s; RL.POLICY.LIST lists them", Quote(name))
	}
	if rule.Blocks() {
		return nil, errorf(ErrInvalid, "policy %s has LIMIT 0 and therefore no buckets; RL.POLICY.DEL lifts the block", Quote(name))
	}
	if rule.Exempt {
		return nil, errorf(ErrInvalid, "policy %s is an exemption and therefore has no buckets", Quote(name))
	}
	if rule.HasPrice {
		return nil, errorf(ErrInvalid, "policy %s is a price and therefore has no buckets; name a policy with COST price", Quote(name))
	}
	return rule, nil
}

// Listed returns the name of b as RL.TOP lists it.
func (b *NamedBucket) Listed() bucketname.Name {
	switch {
	case b.Rule == nil:
		return bucketname.Name{Bucket: string(b.Name)}
	case b.Rule.KeyPrefix() == "": // it only stands for a domain, or for another node's policy
		return bucketname.Name{Policy: b.Rule.Name, Bucket: string(b.Name)}
	}
	name, _ := bucketname.OfKey(b.Rule.NamedKey(b.Ref.Key))
	return name
}

// Target returns the target of a Command for b.
func (b *NamedBucket) Target() Target {
	if b.Rule == nil {
		return Target{Slot: b.Ref.Slot}
	}
	return Target{Slot: b.Ref.Slot, Bucket: b.Ref.Key, PolicyVersion: b.Rule.Version}
}

// locateNamed reports whether this node executes the current request for b.
func (p *Pipeline) locateNamed(b *NamedBucket) (local bool, err error) {
	p.AvoidDeadlock(b.Ref.Slot)
	if _, local, err = p.Locate(b.Ref.Slot); err == nil && !local {
		err = p.beforeForward()
	}
	return local, err
}

// forwardChange queues the RESP command args, which changes b, for the bucket's owner. Every release
// executes RL.REFUND and RL.RESET for other nodes, so this works during a rolling upgrade.
func (p *Pipeline) forwardChange(b *NamedBucket, category string, args ...[]byte) *CommandReply {
	return p.ForwardCommand(b.command(category, args...), b.Ref.Key)
}

// command returns the RESP command args for b.
func (b *NamedBucket) command(category string, args ...[]byte) *Command {
	if b.Rule != nil {
		args = append(args, []byte("POLICY"), []byte(b.Rule.Name))
	}
	return &Command{Proto: 2, Category: category, Args: args, Target: b.Target()}
}

// CommandReply is the reply to a forwarded Command. It can be read after Pipeline.Send has completed, and
// until the pipeline's next request.
type CommandReply ownerRequest

// ForwardCommand queues cmd for the owner of cmd.Slot. changedKey is the key of the bucket that cmd can
// change, or nil if it only reads.
func (p *Pipeline) ForwardCommand(cmd *Command, changedKey []byte) *CommandReply {
	r := p.newRequest(opCommand, &policy.Ask{Slot: cmd.Slot, Key: changedKey}, checkOptions{charges: changedKey != nil})
	r.ownKey(&r.buckets[0])
	r.resets = r.charges && !bytes.EqualFold(cmd.Args[0], []byte("RL.REFUND"))
	r.data = cmd.append(r.data[:0])
	p.queue.add(r)
	return (*CommandReply)(r)
}

// RESP returns the owner's reply, or the client's error if there is none.
func (r *CommandReply) RESP() ([]byte, error) {
	if r.err != nil {
		return nil, forwardError(r.err)
	}
	return r.reply, nil
}

// Bool decodes a reply that is the integer 1 or 0.
func (r *CommandReply) Bool() (bool, error) {
	if reply := string(r.reply); reply == ":1\r\n" || reply == ":0\r\n" {
		return reply[1] == '1', nil
	}
	return false, r.failure()
}

// failure returns the client's error for a reply that does not have the expected form.
func (r *CommandReply) failure() error {
	if r.err != nil {
		return forwardError(r.err)
	}
	reply := bytes.TrimSpace(r.reply)
	switch code, text, _ := bytes.Cut(reply, []byte(" ")); string(code) {
	case "-ERR":
		return errorf(ErrInvalid, "%s", text)
	case "-TRYAGAIN":
		return errorf(ErrNotExecuted, "%s", text)
	case "-LOADING":
		return errorf(ErrStarting, "%s", text)
	}
	return errorf(ErrOutcomeUnknown, "outcome unknown: the key's owner replied %s", Quote(reply))
}
