package raftfsm

import (
	"maps"
	"slices"

	"github.com/rlserver/rlserver/internal/base/wire"
)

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
