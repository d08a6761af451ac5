package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
)

// Backups carries the steps of a backup or restore to the members that own the slots. They use the
// control lane, so that no forwarded request waits behind them.
type Backups struct {
	n      *Node
	answer atomic.Pointer[func([]byte) ([]byte, error)] // nil until Serve is called
}

// Backups returns this node's way to the other members.
func (n *Node) Backups() *Backups { return &n.backups }

// Serve sets the function that answers the requests of Call, also those of this node. It may block.
func (b *Backups) Serve(answer func(request []byte) ([]byte, error)) { b.answer.Store(&answer) }

// Owner returns the ID of the node that owns a slot, or "" if it has no owner.
func (b *Backups) Owner(slot uint16) string {
	if !b.n.cfg.Shared {
		return b.n.ID()
	}
	return b.n.raft.View().Slot(slot).Owner
}

// Safeguard is Node.Safeguard.
func (b *Backups) Safeguard() func(slots []uint16, done func(error)) { return b.n.Safeguard() }

// Call sends a request to the node with an ID, and returns its reply. After an error, the node may
// have executed the request.
func (b *Backups) Call(ctx context.Context, id string, request []byte) (reply []byte, err error) {
	switch id {
	case "":
		return nil, errors.New("it has no owner")
	case b.n.ID():
		reply, err = b.handle(request)
	default:
		reply, err = b.callOther(ctx, id, request)
	}
	if err != nil {
		return nil, fmt.Errorf("node %s: %w", b.n.nameOf(id), err)
	}
	return reply, nil
}

func (b *Backups) callOther(ctx context.Context, id string, request []byte) ([]byte, error) {
	p, err := b.n.peer(id)
	if err != nil {
		return nil, err
	}
	if !b.n.alive(p) { // Call would wait for a connection, although another node may take the slot over
		return nil, errors.New("it does not answer")
	}
	ctx, cancel := context.WithTimeout(ctx, b.n.scaled(serveTimeout))
	defer cancel()
	return p.control.Call(ctx, callBackup, request)
}

func (b *Backups) handle(request []byte) ([]byte, error) {
	answer := b.answer.Load()
	if answer == nil {
		return nil, errors.New("it is starting")
	}
	return (*answer)(request)
}
