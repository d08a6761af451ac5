package raftfsm

import "fmt"

// Balance is the rebalancing mode. It controls whether the cluster moves slots automatically to
// give all members an equal part. Draining and stopping members lose their slots in every mode.
type Balance uint8

// Rebalancing modes.
const (
	BalanceOn     Balance = 0
	BalanceRests  Balance = 1 // no rebalancing after a manual slot move, until a member changes
	BalancePaused Balance = 2 // off until an operator resumes rebalancing
)

// SetBalance is the command that sets the rebalancing mode. An operator's pause (BalancePaused) is
// never replaced by the temporary pause after a manual slot move (BalanceRests).
type SetBalance struct{ To Balance }

func (SetBalance) kind() Type               { return typeSetBalance }
func (c SetBalance) append(b []byte) []byte { return appendNumber(b, uint64(c.To)) }
func readSetBalance(d *decoder) SetBalance  { return SetBalance{readBalance(d)} }

func readBalance(d *decoder) Balance {
	n := d.Uvarint()
	if n > uint64(BalancePaused) {
		d.Fail(fmt.Errorf("balance %d is unknown", n))
	}
	return Balance(n)
}

func (c SetBalance) apply(s *state, index uint64) Result {
	if c.To != BalanceRests || s.Balance != BalancePaused {
		s.Balance = c.To
	}
	return Result{Version: index}
}

// saveBalance writes the rebalancing mode, unless rebalancing is on.
func (s *state) saveBalance(write func([]byte)) {
	if s.Balance != BalanceOn {
		write(appendNumber(nil, uint64(s.Balance)))
	}
}

func (s *state) restoreBalance(d *decoder) { s.Balance = readBalance(d) }
