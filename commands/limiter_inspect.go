package commands

import (
	"errors"

	"github.com/rlserver/rlserver/internal/decide"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

func inspectCommand() Command {
	return Command{
		Name: "rl.inspect", Group: GroupDecision, Since: "0.1.0",
		Summary:    "Describes a key's bucket without changing it.",
		Complexity: "O(log n) in the keys of one slot",
		Flags:      FlagReadOnly | FlagFast, Keys: oneKey(), Category: CategoryRead,
		Args:  append([]Arg{{Name: "key", Type: TypeKey}}, policyArgs()...),
		Reply: "map: key, slot, owner, algorithm, limit, window_ms, burst, remaining, reset_ms, idle_ms, bytes; null for an unknown or full key",
		Help: []string{
			"idle_ms: the time since the last allowed request.",
			"bytes: the memory that the bucket counts towards --max-memory.",
			"POLICY name and the options select a bucket as in RL.RESET. The map then begins with policy and version.",
			"penalty_ms: one more field while the policy's PENALTY runs, with the time until it ends. The other fields describe the bucket without the penalty, even if it is full.",
		},
		Run: runInspect,
	}
}

func runInspect(c *Call) error {
	r := c.reader()
	bucket, err := c.namedBucket(&r, r.key())
	if err != nil {
		return err
	}
	if !c.user.Reaches(bucket.Name) {
		bucket.Name = c.Args[1] // APIKEY has selected a record whose name the user may not see
	}
	ref := &bucket.Ref
	c.pipeline.AvoidDeadlock(ref.Slot)
	err = c.requireLocal(bucket.Target())
	if remote, ok := errors.AsType[*notOwnerError](err); ok && bucket.Rule != nil {
		// The target identifies the bucket, so the owner needs no other option, and gets no API key.
		c.forward(remote.Target, [][]byte{c.Args[0], bucket.Name, []byte("POLICY"), []byte(bucket.Rule.Name)})
		return nil
	}
	if err != nil {
		return err
	}
	if bucket.Rule == nil {
		info, found := c.keyOps().Inspect(bucket.Name, c.Now)
		c.writeInspect(&bucket, &info, found, 0)
		return nil
	}
	info, found := c.policyOps().InspectPolicy(ref.Slot, ref.Key, c.Now)
	penaltyMS := c.penaltyMS(*ref)
	if !found && penaltyMS > 0 {
		info, found = BucketInfo{Spec: ref.Spec, Remaining: ref.Spec.Capacity()}, true
	}
	c.writeInspect(&bucket, &info, found, penaltyMS)
	return nil
}

// penaltyMS returns the milliseconds until the penalty of a local bucket ends, or 0 if none is running.
func (c *Call) penaltyMS(bucket policy.Ask) int64 {
	if bucket.Penalty == 0 {
		return 0
	}
	// Only a penalty denies a cost of 0.
	var d [1]limit.Decision
	if allowed, err := c.policyOps().DecideAll([]policy.Ask{bucket}, limit.Request{Peek: true}, c.Now, d[:]); allowed || err != nil {
		return 0
	}
	return d[0].WaitMS
}

// writeInspect writes the reply to RL.INSPECT.
func (c *Call) writeInspect(bucket *decide.NamedBucket, info *BucketInfo, found bool, penaltyMS int64) {
	w, rule := c.W, bucket.Rule
	switch {
	case !found:
		w.Null()
		return
	case rule == nil:
		w.Map(11)
	default:
		w.Map(13 + int(bit(penaltyMS > 0)))
		c.field("policy").BulkString(rule.Name)
		c.field("version").Int(int64(rule.Version))
	}
	c.field("key").Bulk(bucket.Name)
	c.field("slot").Int(int64(bucket.Ref.Slot))
	c.field("owner").BulkString(c.d.cfg.Ownership.Owner(bucket.Ref.Slot))
	c.field("algorithm").BulkString(info.Spec.Algorithm.String())
	c.field("limit").Int(info.Spec.Limit)
	c.field("window_ms").Int(info.Spec.Window / millisecond)
	c.field("burst").Int(info.Spec.Capacity())
	c.field("remaining").Int(info.Remaining)
	c.field("reset_ms").Int(info.ResetMS)
	c.field("idle_ms").Int(info.IdleMS)
	c.field("bytes").Int(info.Bytes)
	if penaltyMS > 0 {
		c.field("penalty_ms").Int(penaltyMS)
	}
}

// millisecond is one millisecond in nanoseconds.
const millisecond = 1_000_000
