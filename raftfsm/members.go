package raftfsm

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/rlserver/rlserver/internal/base/wire"
)

// Member describes a cluster node as of its latest registration.
type Member struct {
	ID      string // node id, 40 hex digits
	Name    string // node name, chosen by the operator
	Addr    string // host:port for Redis clients
	BusAddr string // host:port for other nodes; empty for a standalone node
	Nonce   uint64 // random number that the node chooses at each start
	Count   uint64 // how many times the node has registered in this run, starting at 1
	Level   uint64 // feature level that the node supports
	Lease   uint64 // longest lease (right to serve slots) that the node requests, in nanoseconds
	Epoch   uint64 // Raft log index of the registration; 0 if the node is down

	Drains bool // an operator is draining the node: it hands over its slots and accepts none
	Leaves bool // the node is shutting down: it hands over its slots and accepts none

	Slow      bool   // the leader is draining the node; see SetSlow
	TimesSlow uint64 // how often that has begun in this run
}

// Takes reports whether the member accepts slots: it is up, not draining and not shutting down.
func (m *Member) Takes() bool { return m.Epoch != 0 && !m.Draining() }

// Draining reports whether the member must hand over its slots, for any reason.
func (m *Member) Draining() bool { return m.Drains || m.Leaves || m.Slow }

// isID reports whether id is a valid node or cluster id: 40 lowercase hex digits.
func isID(id string) bool {
	return len(id) == 40 && strings.Trim(id, "0123456789abcdef") == ""
}

func readID(d *decoder) string {
	id := d.text()
	if d.Err() == nil && !isID(id) {
		d.Fail(fmt.Errorf("%q is not a valid id: expected 40 hex digits", id))
	}
	return id
}

func appendMember(b []byte, m *Member) []byte {
	b = appendText(appendText(b, m.ID), m.Name)
	b = appendText(appendText(b, m.Addr), m.BusAddr)
	return appendNumber(appendNumber(appendNumber(appendNumber(b, m.Nonce), m.Count), m.Level), m.Lease)
}

func readMember(d *decoder) Member {
	return Member{
		ID: readID(d), Name: d.text(), Addr: d.text(), BusAddr: d.text(),
		Nonce: d.Uvarint(), Count: d.Uvarint(), Level: d.Uvarint(), Lease: d.Uvarint(),
	}
}

// found is the bootstrap command, which sets the cluster id. It is refused if an id is already set.
type found struct {
	Cluster string // random cluster id, 40 hex digits
}

func (found) kind() Type               { return typeFound }
func (c found) append(b []byte) []byte { return appendText(b, c.Cluster) }
func readFound(d *decoder) found       { return found{readID(d)} }

func (c found) apply(s *state, index uint64) Result {
	if s.Cluster != "" {
		return refuse("the cluster already has the id %s", s.Cluster)
	}
	s.Cluster = c.Cluster
	return Result{Version: index}
}

// Register is the command that records a started node and its addresses. The entry's Raft
// log index becomes the member's epoch, which tells this registration from earlier ones.
type Register struct {
	Member // Epoch and the fields after it are ignored
}

func (Register) kind() Type               { return typeRegister }
func (c Register) append(b []byte) []byte { return appendMember(b, &c.Member) }
func readRegister(d *decoder) Register    { return Register{readMember(d)} }

// removedFormat refuses a removed node. Its arguments are the name, the id and the name again.
const removedFormat = "node %s (%s) was removed from the cluster: run RL.NODE.ADD %s to let it rejoin, " +
	"or start it with an empty directory"

func (c Register) apply(s *state, index uint64) Result {
	if name, removed := s.removed[c.ID]; removed {
		return refuse(removedFormat, name, c.ID, name)
	}
	if c.Level < s.level {
		return refuse("the cluster has entries of feature level %d, which this node (level %d) cannot read: upgrade it", s.level, c.Level)
	}
	for id, m := range s.members {
		if m.Name == c.Name && id != c.ID {
			return refuse("the name %s belongs to node %s: use another --node-name, or RL.NODE.REMOVE %s if that node is permanently gone", c.Name, id, c.Name)
		}
	}
	m, before := c.Member, s.members[c.ID]
	m.Epoch, m.Drains, m.Leaves = index, before.Drains, false
	if m.Nonce == before.Nonce {
		m.Slow, m.TimesSlow = before.Slow, before.TimesSlow
	}
	s.mutableMembers()[m.ID] = m
	return Result{Version: index}
}

// NodeAdd is the command that lets removed nodes with the given name rejoin the cluster.
type NodeAdd struct {
	Name string
}

func (NodeAdd) kind() Type               { return typeNodeAdd }
func (c NodeAdd) append(b []byte) []byte { return appendText(b, c.Name) }
func readNodeAdd(d *decoder) NodeAdd     { return NodeAdd{d.text()} }

func (c NodeAdd) apply(s *state, index uint64) Result {
	before := len(s.removed)
	s.removed = maps.Clone(s.removed)
	maps.DeleteFunc(s.removed, func(_, name string) bool { return name == c.Name })
	return Result{Version: index, Existed: len(s.removed) < before}
}

// NodeDrain is the command that sets a member's draining (Drains) and shutdown (Leaves) flags.
type NodeDrain struct {
	ID             string
	Drains, Leaves bool
}

func (NodeDrain) kind() Type { return typeNodeDrain }
func (c NodeDrain) append(b []byte) []byte {
	return wire.AppendBool(wire.AppendBool(appendText(b, c.ID), c.Drains), c.Leaves)
}
func readNodeDrain(d *decoder) NodeDrain { return NodeDrain{readID(d), d.bool(), d.bool()} }

func (c NodeDrain) apply(s *state, index uint64) Result {
	m, ok := s.members[c.ID]
	if !ok {
		return refuse("node %s is not a member", c.ID)
	}
	m.Drains, m.Leaves = c.Drains, c.Leaves
	s.mutableMembers()[m.ID] = m
	return Result{Version: index}
}

// nodeRemove is the command that removes a member, which must not vote or own slots. The node id
// cannot register again until NodeAdd allows it.
type nodeRemove struct {
	ID string
}

func (nodeRemove) kind() Type               { return typeNodeRemove }
func (c nodeRemove) append(b []byte) []byte { return appendText(b, c.ID) }
func readNodeRemove(d *decoder) nodeRemove  { return nodeRemove{readID(d)} }

func (c nodeRemove) apply(s *state, index uint64) Result {
	if s.Votes(c.ID) {
		return refuse("node %s is a voter: only a non-voter can be removed", c.ID)
	}
	m, ok := s.members[c.ID]
	if !ok {
		return refuse("node %s is not a member", c.ID)
	}
	if n := s.slots.owned(c.ID); n > 0 {
		return refuse("node %s (%s) owns %d slots: stop it, and try again after other nodes have taken them over", m.Name, c.ID, n)
	}
	delete(s.mutableMembers(), c.ID)
	s.giveUp(m)
	s.setZone(c.ID, "")
	s.removed = maps.Clone(s.removed)
	s.removed[c.ID] = m.Name
	return Result{Version: index, Existed: true}
}

func (s *state) saveMembers(write func([]byte)) {
	write(wire.AppendList(nil, slices.Sorted(maps.Keys(s.members)), func(b []byte, id string) []byte {
		m := s.members[id]
		b = appendNumber(appendMember(b, &m), m.Epoch)
		return wire.AppendBool(wire.AppendBool(b, m.Drains), m.Leaves)
	}))
}

func (s *state) restoreMembers(d *decoder) {
	for range d.Count() {
		m := readMember(d)
		m.Epoch = d.Uvarint()
		m.Drains, m.Leaves = d.bool(), d.bool()
		s.members[m.ID] = m
	}
}

func (s *state) saveRemoved(write func([]byte)) {
	write(wire.AppendList(nil, slices.Sorted(maps.Keys(s.removed)), func(b []byte, id string) []byte {
		return appendText(appendText(b, id), s.removed[id])
	}))
}

func (s *state) restoreRemoved(d *decoder) {
	for range d.Count() {
		id := readID(d)
		s.removed[id] = d.text()
	}
}

// SetSlow is the command that begins or ends the automatic drain of a slow member. It leaves Member.Drains alone,
// so it cannot undo an operator's drain. The member's next start ends it too.
type SetSlow struct {
	ID   string
	Slow bool
}

func (SetSlow) kind() Type               { return typeSetSlow }
func (c SetSlow) append(b []byte) []byte { return wire.AppendBool(appendText(b, c.ID), c.Slow) }
func readSetSlow(d *decoder) SetSlow     { return SetSlow{readID(d), d.bool()} }

func (c SetSlow) apply(s *state, index uint64) Result {
	m, ok := s.members[c.ID]
	if !ok {
		return refuse("node %s is not a member", c.ID)
	}
	if c.Slow {
		for _, other := range s.members {
			if other.Slow {
				return refuse("node %s is already drained for being slow", other.Name)
			}
		}
		m.TimesSlow++
	}
	m.Slow = c.Slow
	s.mutableMembers()[m.ID] = m
	return Result{Version: index}
}

// saveSlow writes one section for each member that is or was slow.
func (s *state) saveSlow(write func([]byte)) {
	for _, id := range slices.Sorted(maps.Keys(s.members)) {
		if m := s.members[id]; m.TimesSlow > 0 {
			write(appendNumber(SetSlow{id, m.Slow}.append(nil), m.TimesSlow))
		}
	}
}

func (s *state) restoreSlow(d *decoder) {
	c, times := readSetSlow(d), d.Uvarint()
	if m, ok := s.members[c.ID]; ok {
		m.Slow, m.TimesSlow = c.Slow, times
		s.members[c.ID] = m
	}
}

// SetZone is the command that records a member's failure zone. An empty Zone deletes it.
type SetZone struct {
	ID, Zone string
}

func (SetZone) kind() Type               { return typeSetZone }
func (c SetZone) append(b []byte) []byte { return appendText(appendText(b, c.ID), c.Zone) }
func readSetZone(d *decoder) SetZone     { return SetZone{readID(d), d.text()} }

func (c SetZone) apply(s *state, index uint64) Result {
	if _, ok := s.members[c.ID]; !ok {
		return refuse("node %s is not a member", c.ID)
	}
	s.setZone(c.ID, c.Zone)
	return Result{Version: index}
}

func (s *state) setZone(id, zone string) {
	next := map[string]string{}
	maps.Copy(next, s.zones)
	if next[id] = zone; zone == "" {
		delete(next, id)
	}
	s.zones = next
}

// Zone returns the failure zone of a member, or "" if it has none.
func (v *View) Zone(id string) string { return v.zones[id] }

func (s *state) saveZones(write func([]byte)) {
	writeChunks(write, slices.Values(slices.Sorted(maps.Keys(s.zones))), func(b []byte, id string) []byte {
		return SetZone{id, s.zones[id]}.append(b)
	})
}

func (s *state) restoreZones(d *decoder) {
	for _, c := range wire.ReadList(d, readSetZone) {
		s.setZone(c.ID, c.Zone)
	}
}
