package denylog

import (
	"encoding/binary"
	"math"

	"github.com/rlserver/rlserver/internal/base/wire"
)

// This file has the messages between nodes. They are part of the bus protocol.

const (
	takenPerTable = 8 << 10 // bytes after which Take leaves a table's further callers for its next call
	maxPolicy     = 4 << 10 // bytes of Cause.Policy in a message
)

// Question returns the message that asks another node for the runs of callers.
func Question(ids []ID) []byte { return wire.AppendList(nil, ids, appendID) }

// Answer returns the reply to a Question.
func (l *Log) Answer(question []byte, now int64) ([]byte, error) {
	r := wire.NewReader(question)
	ids := wire.ReadList(&r, readID)
	if err := r.End(); err != nil {
		return nil, err
	}
	return wire.AppendList(nil, l.Find(ids, now), appendRun), nil
}

// ReadAnswer decodes the result of Answer.
func ReadAnswer(answer []byte) ([]Run, error) {
	r := wire.NewReader(answer)
	runs := wire.ReadList(&r, readRun)
	return runs, r.End()
}

// Take removes up to about 256 KiB of runs, and returns them for Put. Half of that is kept for clients with a record.
func (l *Log) Take() (data []byte) {
	for i := range shards {
		data = l.strangers[i].take(l.known[i].take(data))
	}
	return data
}

func (t *table) take(b []byte) []byte {
	t.mu.Lock()
	defer t.mu.Unlock()
	for end := len(b) + takenPerTable; len(b) < end && len(t.byID) > 0; {
		oldest := t.order.Back()
		e := entryOf(oldest)
		t.order.Remove(oldest)
		delete(t.byID, e.ID)
		b = wire.AppendBool(appendID(b, e.ID), e.Known)
		b = wire.AppendList(b, e.runs, appendRun)
	}
	return b
}

// Put adds the runs that Take has returned. It stops at the first malformed caller.
func (l *Log) Put(data []byte) error {
	for r := wire.NewReader(data); r.Len() > 0; {
		caller := Caller{ID: readID(&r), Known: r.AtMost(1) == 1}
		runs := wire.ReadList(&r, readRun)
		if err := r.Err(); err != nil {
			return err
		}
		for i := range runs {
			l.add(caller, &runs[i])
		}
	}
	return nil
}

func appendID(b []byte, id ID) []byte { return binary.LittleEndian.AppendUint64(b, uint64(id)) }
func readID(r *wire.Reader) ID        { return ID(r.LittleEndian64()) }

func appendRun(b []byte, r Run) []byte {
	b = wire.AppendBytes(b, r.Policy[:min(len(r.Policy), maxPolicy)])
	b = wire.AppendBool(b, r.Fallback)
	for _, n := range []int64{r.First, r.Last, r.Count} {
		b = binary.AppendUvarint(b, uint64(n))
	}
	return b
}

func readRun(r *wire.Reader) Run {
	run := Run{
		Cause: Cause{Policy: string(r.Bytes()), Fallback: r.AtMost(1) == 1},
		First: r.AtMost(math.MaxInt64), Last: r.AtMost(math.MaxInt64), Count: r.AtMost(math.MaxInt64),
	}
	r.Require(len(run.Policy) <= maxPolicy && run.First <= run.Last)
	return run
}
