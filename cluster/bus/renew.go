package bus

import (
	"context"
	"crypto/tls"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/rlserver/rlserver/internal/base/background"
)

// This file carries open connections from one secret to the next, and closes those that stay behind.
// DESIGN.md has the reasons.

const (
	// secretsEvery is the time between two comparisons of the open connections with the secrets.
	secretsEvery = time.Second
	// graceChecks is how many comparisons a connection outlives its secret, so that a renewal can still arrive.
	graceChecks = 3

	connIDBytes = 32
	connIDLabel = "EXPORTER rlserver bus 1 connection"
)

// proof names the secrets that the two ends of a connection have shown, each by its key in
// Credentials.peerKeys. It is zero with certificates.
type proof struct{ own, peer string }

// noteProof records what the handshake of c has proven. Call it before addConn.
func (c *Conn) noteProof(credentials *Credentials, state tls.ConnectionState) error {
	keys := credentials.peerKeys[c.peer.Role]
	if len(keys) == 0 {
		return nil
	}
	id, err := state.ExportKeyingMaterial(connIDLabel, nil, connIDBytes)
	c.id = string(id)
	c.proof = proof{own: keys[0], peer: peerKey(state)}
	return err
}

// provenConns returns the connections that rest on a secret and match. match runs under b.mu.
func (b *Bus) provenConns(match func(*Conn) bool) (found []*Conn) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for c := range b.conns {
		if c.id != "" && c.peer.Lane != laneRenew && match(c) {
			found = append(found, c)
		}
	}
	return found
}

// closeRevoked closes the connections whose peer has shown no secret that is still accepted, until the Bus is
// closed. It never waits for a peer.
func (b *Bus) closeRevoked() {
	var failedChecks map[*Conn]int
	for background.Sleep(b.stopping, background.UntilTick(secretsEvery)) {
		keys, before := b.cfg.Credentials().peerKeys, failedChecks
		failedChecks = map[*Conn]int{}
		for _, c := range b.provenConns(func(c *Conn) bool { return !slices.Contains(keys[c.peer.Role], c.proof.peer) }) {
			if failedChecks[c] = before[c] + 1; failedChecks[c] > graceChecks {
				_ = c.Close()
			}
		}
	}
}

// keepRenewing renews each dialed connection until both ends have shown the secret in use.
func (b *Bus) keepRenewing() {
	for background.Sleep(b.stopping, background.UntilTick(secretsEvery)) {
		keys := b.cfg.Credentials().peerKeys[RoleMember]
		if len(keys) == 0 {
			continue
		}
		latest := proof{own: keys[0], peer: keys[0]}
		behind := map[Target][]*Conn{}
		for _, c := range b.provenConns(func(c *Conn) bool { return c.dialed && c.proof != latest }) {
			to := Target{Node: c.peer.Node, Addr: c.dialedAddr}
			behind[to] = append(behind[to], c)
		}
		var renewals sync.WaitGroup
		for to, conns := range behind {
			renewals.Go(func() { b.renew(to, conns) })
		}
		renewals.Wait()
	}
}

// renew opens a new connection, and passes its proof on to those of conns that the peer confirms as its own.
// What fails is left to the next attempt.
func (b *Bus) renew(to Target, conns []*Conn) {
	ctx, cancel := context.WithTimeout(b.stopping, b.cfg.HelloTimeout)
	defer cancel()
	fresh, err := b.dial(ctx, to, laneRenew)
	if err != nil {
		return
	}
	defer func() { _ = fresh.Close() }()
	defer context.AfterFunc(ctx, func() { _ = fresh.Close() })()
	for _, c := range conns {
		if _, err := io.WriteString(fresh, c.id); err != nil {
			return
		}
		var known [1]byte
		if _, err := io.ReadFull(fresh, known[:]); err != nil {
			return
		}
		if known[0] == 0 { // the peer has closed it, which nobody notices on an idle connection
			_ = c.Close()
			continue
		}
		b.passProof(fresh, c)
	}
}

// serveRenewal answers renew, within the deadline of the greeting.
func (b *Bus) serveRenewal(fresh *Conn) {
	defer func() { _ = fresh.Close() }()
	id := make([]byte, connIDBytes)
	for {
		if _, err := io.ReadFull(fresh, id); err != nil {
			return
		}
		var known byte
		for _, c := range b.provenConns(func(c *Conn) bool { return c.id == string(id) && c.peer.Role == fresh.peer.Role }) {
			b.passProof(fresh, c)
			known = 1
		}
		if _, err := fresh.Write([]byte{known}); err != nil {
			return
		}
	}
}

func (b *Bus) passProof(from, to *Conn) {
	b.mu.Lock()
	defer b.mu.Unlock()
	to.proof = from.proof
}
