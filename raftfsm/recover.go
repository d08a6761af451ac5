package raftfsm

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"time"

	"github.com/hashicorp/raft"
)

// Recover makes the stopped node in dir the only voter of a cluster with a new cluster id, and
// returns the node id. Use it when a majority of the voters is permanently lost. The other nodes'
// state may differ, so they can rejoin only with empty directories.
func Recover(dir string, rand io.Reader, now func() time.Time, log *slog.Logger) (id string, err error) {
	defer recoverDamage(logPath(dir), &err)
	if _, err := os.Stat(nodeIDPath(dir)); err != nil {
		return "", fmt.Errorf("%s is not the data directory of a node: %w", dir, err)
	}
	n := &Node{cfg: Config{Dir: dir, Rand: rand, Multiplier: 1, Log: log}}
	defer func() { err = errors.Join(err, n.closeAll()) }()
	bolt, err := n.openLog()
	if err != nil {
		return "", err
	}
	snapshots, err := openSnapshots(dir, log)
	if err != nil {
		return "", err
	}
	newCluster, err := newID(rand)
	if err != nil {
		return "", err
	}
	addr, trans := raft.NewInmemTransport(raft.ServerAddress(n.id))
	configuration := raft.Configuration{Servers: []raft.Server{{Suffrage: raft.Voter, ID: raft.ServerID(n.id), Address: addr}}}
	var halted error
	fsm := &recoveryFSM{FSM: NewFSM(func(err error) { halted = err }), configuration: configuration, cluster: newCluster}
	s := newStore(bolt, now, func(error) {}) // no fatal handler: RecoverCluster returns the errors
	err = raft.RecoverCluster(n.raftConfig(), fsm, replayStore{s, fsm.FSM}, s, snapshots, trans, configuration)
	if err := errors.Join(err, halted); err != nil {
		return "", err
	}
	return n.id, writeClusterID(dir, newCluster)
}

// replayStore is a log store that passes configuration entries to the FSM as they are read. Raft
// does that in normal operation, but not during recovery. Without the voters, the FSM would refuse
// replayed takeovers and leave the slots with dead nodes.
type replayStore struct {
	raft.LogStore
	fsm *FSM
}

// GetLog implements raft.LogStore. It reads a Raft log entry, and also passes it to the FSM if it
// is a change of the Raft configuration.
func (r replayStore) GetLog(index uint64, entry *raft.Log) error {
	err := r.LogStore.GetLog(index, entry)
	if err == nil && entry.Type == raft.LogConfiguration {
		r.fsm.StoreConfiguration(index, raft.DecodeConfiguration(entry.Data))
	}
	return err
}

// recoveryFSM writes the new voters and the new cluster id into its Raft snapshot. Raft does not
// pass a forced configuration to the FSM.
type recoveryFSM struct {
	*FSM
	configuration raft.Configuration
	cluster       string
}

// Snapshot implements raft.FSM. It sets the new voters and the new cluster id, and then captures
// the state.
func (r *recoveryFSM) Snapshot() (raft.FSMSnapshot, error) {
	r.state.setVoters(r.state.Index, r.configuration)
	r.state.Cluster = r.cluster
	return r.FSM.Snapshot()
}
