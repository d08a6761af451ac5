package raftfsm

import (
	"fmt"

	"github.com/rlserver/rlserver/internal/base/wire"
)

// Balance is the rebalancing mode. It controls whether the cluster moves slots by itself. Draining and stopping
// members lose their slots in every mode.
type Balance uint8

// Rebalancing modes.
const (
	BalanceOn     Balance = 0
	BalanceRests  Balance = 1 // no rebalancing after a manual slot move, until a member changes
	BalancePaused Balance = 2 // off until an operator resumes rebalancing
	// BalanceEven is only for SetBalance. The state has it as BalanceOn with View.Even, which outlasts BalanceRests.
	BalanceEven Balance = 3
)

// SetBalance is the command that sets the rebalancing mode. An operator's pause (BalancePaused) is
// never replaced by the temporary pause after a manual slot move (BalanceRests). Only BalanceOn keeps a home.
type SetBalance struct{ To Balance }

func (SetBalance) kind() Type               { return typeSetBalance }
func (c SetBalance) append(b []byte) []byte { return appendNumber(b, uint64(c.To)) }
func readSetBalance(d *decoder) SetBalance  { return SetBalance{readBalance(d, BalanceEven)} }

func readBalance(d *decoder, highest Balance) Balance {
	n := d.Uvarint()
	if n > uint64(highest) {
		d.Fail(fmt.Errorf("balance %d is unknown", n))
	}
	return Balance(n)
}

func (c SetBalance) apply(s *state, index uint64) Result {
	switch {
	case c.To == BalanceOn, c.To == BalanceEven:
		s.Balance, s.Even = BalanceOn, c.To == BalanceEven
	case s.Balance != BalancePaused:
		s.Balance = c.To
	}
	if !s.AllowsHome() {
		s.Home = ""
	}
	return Result{Version: index}
}

// saveBalance writes the rebalancing mode, unless rebalancing is on.
func (s *state) saveBalance(write func([]byte)) {
	if s.Balance != BalanceOn {
		write(appendNumber(nil, uint64(s.Balance)))
	}
}

func (s *state) restoreBalance(d *decoder) { s.Balance = readBalance(d, BalancePaused) }

// AllowsHome reports whether the rebalancing mode and the releases of the members allow a home.
func (v *View) AllowsHome() bool { return v.Balance == BalanceOn && !v.Even && v.Level() >= homeLevel }

// SetHome is the command by which a member becomes the home, or stops being it.
type SetHome struct {
	ID   string
	Home bool
}

func (SetHome) kind() Type               { return typeSetHome }
func (c SetHome) append(b []byte) []byte { return wire.AppendBool(appendText(b, c.ID), c.Home) }
func readSetHome(d *decoder) SetHome     { return SetHome{readID(d), d.bool()} }

func (c SetHome) apply(s *state, index uint64) Result {
	switch m := s.members[c.ID]; {
	case !c.Home && s.Home == c.ID:
		s.Home = ""
	case !c.Home:
		return refuse("node %s is not the home", c.ID)
	case !m.Takes():
		return refuse("node %s accepts no slots", c.ID)
	case s.Balance != BalanceOn || s.Even:
		return refuse("the rebalancing mode allows no home")
	default:
		s.Home = c.ID
	}
	return Result{Version: index}
}

// Heir returns the ID of the member that has all replicas of the home, and becomes the home after it. That is the
// first by name that accepts slots, and one in another zone if there is any. It is "" without a home or such a member.
func (v *View) Heir() (id string) {
	if v.Home == "" {
		return ""
	}
	for _, m := range v.Members() {
		switch {
		case m.ID == v.Home || !m.Takes():
		case !v.SameZone(m.ID, v.Home):
			return m.ID
		case id == "":
			id = m.ID
		}
	}
	return id
}

// SameZone reports whether two members may fail together. One without a zone fails alone.
func (v *View) SameZone(a, b string) bool { return v.Zone(a) != "" && v.Zone(a) == v.Zone(b) }

// passHomeOn follows each entry, so that the home is always a member that accepts slots.
func (s *state) passHomeOn() {
	if m := s.members[s.Home]; !m.Takes() {
		s.Home = s.Heir()
	}
}

// saveHome writes nothing for a gateway of a lower level, which finds the owners without it.
func (s *state) saveHome(write func([]byte)) {
	if used := s.Home != "" || s.Even; used && s.level >= homeLevel {
		write(wire.AppendBool(appendText(nil, s.Home), s.Even))
	}
}

func (s *state) restoreHome(d *decoder) { s.Home, s.Even = readOptionalID(d), d.bool() }
