package raftfsm

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/rlserver/rlserver/internal/base/background"
)

// Node runs Raft for a cluster member, or for a node that is about to join a cluster.
type Node struct {
	cfg     Config
	id      string
	nonce   uint64
	fsm     *FSM
	raft    *raft.Raft
	store   *store
	trans   *pausingTransport
	closers []io.Closer // resources that Close releases, in this order

	snapshots *snapshotStore

	registered atomic.Uint64          // Raft log index of the node's registration in this run, or 0
	ready      atomic.Bool            // set when Ready first succeeds, and never cleared
	leading    atomic.Bool            // this node is the leader and has applied all earlier entries
	cluster    atomic.Pointer[string] // cluster id as saved in the cluster-id file
	membersMu  writeLock              // serializes changes of the Raft configuration
	registerMu writeLock              // blocks registrations during useLevel and retire

	transferring atomic.Bool // set during transfer, while the leader takes no requests

	note levelNote

	downSince map[raft.ServerID]time.Time // when this leader first saw each server down; used only by maintain
	leftovers indexAt                     // when dropLeftovers last looked

	busAddrsMu sync.Mutex
	busAddrs   map[string]string // bus addresses by node id; they override those in the Raft log

	fatal sync.Once
	ctx   context.Context // canceled by Close
	stop  context.CancelFunc
	loops sync.WaitGroup
}

// Open starts a node on its data directory. If the directory holds no cluster, a standalone node
// bootstraps one. Any other new node waits until Found is called or a leader admits it.
func Open(cfg Config) (*Node, error) {
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	n := &Node{cfg: cfg, busAddrs: map[string]string{}, membersMu: newWriteLock(), registerMu: newWriteLock()}
	n.ctx, n.stop = context.WithCancel(context.Background())
	n.fsm = NewFSM(n.reportFatal)
	if err := n.open(); err != nil {
		n.stop()
		return nil, errors.Join(err, n.closeAll())
	}
	n.loops.Go(n.trans.receive)
	n.loops.Go(n.watchStore)
	n.loops.Go(n.maintenanceLoop)
	n.loops.Go(n.boundLog)
	return n, nil
}

func (n *Node) open() (err error) {
	defer recoverDamage(logPath(n.cfg.Dir), &err)
	bolt, err := n.openLog()
	if err != nil {
		return err
	}
	n.fsm.raised, n.fsm.published = n.saveLevelNote, n.cfg.NewPolicies
	var nonce [8]byte
	if _, err := io.ReadFull(n.cfg.Rand, nonce[:]); err != nil {
		return err
	}
	n.nonce = binary.BigEndian.Uint64(nonce[:])
	n.store = newStore(bolt, n.cfg.Now, n.reportFatal)
	n.store.timer = cmp.Or(n.cfg.Timer, n.store.timer)
	n.store.delay, n.store.leads = n.cfg.StoreDelay, n.isLeader
	n.store.room.path, n.store.room.node = logPath(n.cfg.Dir), n.cfg.Name
	n.store.room.measure(bolt)
	if err := n.store.undoPartialBootstrap(); err != nil {
		return damagedLogError(logPath(n.cfg.Dir), err)
	}
	snapshots, err := openSnapshots(n.cfg.Dir, n.cfg.Log)
	if err != nil {
		return err
	}
	n.snapshots = snapshots
	snapshots.prepareNextOpen()
	if err := n.openTransport(); err != nil {
		return err
	}
	n.store.appending = n.trans.appending
	conf := n.raftConfig()
	if n.cfg.Stream == nil {
		hasState, err := raft.HasExistingState(n.store, n.store, snapshots)
		if err != nil {
			return damagedLogError(logPath(n.cfg.Dir), err)
		}
		if !hasState {
			own := raft.Configuration{Servers: []raft.Server{{Suffrage: raft.Voter, ID: conf.LocalID, Address: n.trans.LocalAddr()}}}
			if err := raft.BootstrapCluster(conf, n.store, n.store, snapshots, n.trans, own); err != nil {
				return err
			}
		}
	}
	// Cache recent entries, because the leader reads its last entry for every heartbeat.
	recent, err := raft.NewLogCache(conf.MaxAppendEntries, n.store)
	if err != nil {
		return err
	}
	if n.raft, err = raft.NewRaft(conf, n.fsm, recent, n.store, snapshots, n.trans); err != nil {
		return damagedLogError(logPath(n.cfg.Dir), err)
	}
	n.trans.attach(n.raft)
	return nil
}

// openLog locks the directory, reads the ids of the node and its cluster, and opens the Raft log. The caller
// must call closeAll, also after an error.
func (n *Node) openLog() (*raftboltdb.BoltStore, error) {
	lock, err := lockDir(n.cfg.Dir)
	if err != nil {
		return nil, err
	}
	n.closers = append(n.closers, lock)
	if n.id, n.note.saved, err = loadOrCreateNodeID(n.cfg.Dir, n.cfg.Rand); err != nil {
		return nil, err
	}
	cluster, err := readClusterID(n.cfg.Dir)
	if err != nil {
		return nil, err
	}
	n.cluster.Store(&cluster)
	if err := checkLog(n.cfg.Dir, cluster); err != nil {
		return nil, err
	}
	bolt, err := openStore(n.cfg.Dir)
	if err == nil {
		n.closers = append([]io.Closer{bolt}, n.closers...)
	}
	return bolt, err
}

func (n *Node) openTransport() error {
	if n.cfg.Stream == nil {
		_, alone := raft.NewInmemTransport(raft.ServerAddress(n.id))
		n.trans = newPausingTransport(n.ctx, alone, n.cfg.Now)
		return nil
	}
	stream, err := n.cfg.Stream(n.id)
	if err != nil {
		return err
	}
	trans := raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		ServerAddressProvider: n,
		Logger:                raftLogger(n.cfg.Log),
		Stream:                raftStream{stream, n.ctx},
		MaxPool:               maxPool,
		MaxRPCsInFlight:       1, // pipelining can stall a follower that looks healthy (hashicorp/raft #612)
		Timeout:               n.scaled(rpcTimeout),
	})
	n.trans = newPausingTransport(n.ctx, trans, n.cfg.Now)
	n.trans.idleBeat = n.scaled(IdleBeat)
	n.closers = append([]io.Closer{trans}, n.closers...)
	return nil
}

// ServerAddr returns a node's latest known bus address as "id@host:port". It implements
// raft.ServerAddressProvider.
func (n *Node) ServerAddr(id raft.ServerID) (raft.ServerAddress, error) {
	if addr := n.latestBusAddr(string(id)); addr != "" {
		return raft.ServerAddress(string(id) + "@" + addr), nil
	}
	// After this error, Raft dials the address that its configuration stores for the node.
	return "", fmt.Errorf("no address is known for node %s", id)
}

// latestBusAddr returns the node's bus address as last passed to Heard, or else as registered in
// the Raft log. It returns "" if neither exists. For this node itself, it returns Config.BusAddr.
func (n *Node) latestBusAddr(id string) string {
	if id == n.id {
		return n.cfg.BusAddr
	}
	n.busAddrsMu.Lock()
	addr := n.busAddrs[id]
	n.busAddrsMu.Unlock()
	if m, ok := n.fsm.View().Member(id); addr == "" && ok {
		addr = m.BusAddr
	}
	return addr
}

// BusAddr returns the cluster bus address of a node, or "" if it is unknown.
func (n *Node) BusAddr(id string) string {
	if addr := n.latestBusAddr(id); addr != "" {
		return addr
	}
	for _, s := range n.Servers() {
		if s.ID == id {
			return s.BusAddr
		}
	}
	return ""
}

// Servers returns the voters and non-voters in this node's Raft configuration. The configuration is
// stored on disk, so it is available before the node has contact with a leader.
func (n *Node) Servers() (all []Server) {
	for _, s := range n.servers() {
		_, addr, _ := strings.Cut(string(s.Address), "@")
		all = append(all, Server{ID: string(s.ID), BusAddr: addr})
	}
	return all
}

// Heard records the current bus address of a node, which may have changed since the node
// registered.
func (n *Node) Heard(id, busAddr string) {
	n.busAddrsMu.Lock()
	defer n.busAddrsMu.Unlock()
	if m, ok := n.fsm.View().Member(id); ok && m.BusAddr == busAddr {
		delete(n.busAddrs, id)
		return
	}
	n.busAddrs[id] = busAddr
}

// ID returns the node id, 40 hex digits.
func (n *Node) ID() string { return n.id }

// View returns the cluster state that this node has applied. It may lag behind the leader's.
func (n *Node) View() *View { return n.fsm.View() }

// Term returns the current Raft term, which increases with each election.
func (n *Node) Term() uint64 { return n.raft.CurrentTerm() }

// Epoch returns the Raft log index of this node's latest registration since it started, or 0 before
// the first. A registration in the log counts even if the leader's reply to Register was lost.
func (n *Node) Epoch() uint64 {
	if m, ok := n.View().Member(n.id); ok && m.Nonce == n.nonce && m.Epoch != 0 {
		return m.Epoch
	}
	return n.registered.Load()
}

// Leader returns the leader's node id, or "" if no leader is known.
func (n *Node) Leader() string {
	if n.raft.State() == raft.Candidate {
		return "" // after a leadership transfer, Raft may still report the previous leader
	}
	_, id := n.raft.LeaderWithID()
	return string(id)
}

// InCluster reports whether this node has ever joined or bootstrapped a cluster, according to its
// Raft state.
func (n *Node) InCluster() bool {
	return n.raft.LastIndex() > 0 || n.fsm.View().Index > 0
}

// Server is the id and bus address of a node in a Raft configuration.
type Server struct{ ID, BusAddr string }

// Leading reports whether this node is the leader and has applied all entries that were committed
// before its election.
func (n *Node) Leading() bool { return n.leading.Load() && n.raft.State() == raft.Leader }

// Reached returns a channel that is closed once this node has applied the entry at index, and a
// function that cancels the wait.
func (n *Node) Reached(index uint64) (reached <-chan struct{}, cancel func()) {
	return n.fsm.Reached(index)
}

// Found bootstraps a cluster of the given servers, of which the first Config.Voters become voters.
// Each of the servers must call Found with the same list.
func (n *Node) Found(servers []Server) error {
	var c raft.Configuration
	for i, s := range servers {
		suffrage := raft.Voter
		if i >= n.cfg.Voters {
			if s.ID == n.id {
				return nil // Raft lets only voters bootstrap; the first leader sends this node the log
			}
			suffrage = raft.Nonvoter
		}
		c.Servers = append(c.Servers, raft.Server{Suffrage: suffrage, ID: raft.ServerID(s.ID), Address: raft.ServerAddress(s.ID + "@" + s.BusAddr)})
	}
	if err := n.raft.BootstrapCluster(c).Error(); err != nil && !errors.Is(err, raft.ErrCantBootstrap) {
		return fmt.Errorf("cannot bootstrap the cluster: %w", err)
	}
	return nil
}

// Ready returns nil once the node has registered, which implies that it has applied all earlier
// entries. Until then, the error names the missing step. A ready node never becomes unready.
func (n *Node) Ready() error {
	if n.ready.Load() {
		return nil
	}
	switch {
	case !n.InCluster():
		return errors.New("this node has not joined or bootstrapped a cluster yet")
	case n.Leader() == "":
		return errors.New("no leader is known")
	case n.Epoch() == 0:
		return errors.New("this node has not registered yet")
	}
	n.ready.Store(true)
	return nil
}

// reportFatal passes the first fatal error to Config.Fatal, which must stop the node.
func (n *Node) reportFatal(err error) {
	n.fatal.Do(func() { n.cfg.Fatal(err) })
}

// watchStore reports a fatal error if a call to the Raft log store hangs. It never accesses the
// disk, so it cannot hang itself.
func (n *Node) watchStore() {
	background.Every(n.ctx, maintenanceInterval, func() {
		if err := n.store.checkHung(n.scaled(storeTimeout)); err != nil {
			n.reportFatal(err)
		}
	})
}

// verifyLeader asks the followers at once whether this node still leads.
func (n *Node) verifyLeader() raft.Future {
	n.trans.announce()
	return n.raft.VerifyLeader()
}

// snapshot writes a Raft snapshot now.
func (n *Node) snapshot(ctx context.Context) error {
	err := await(ctx, n.raft.Snapshot())
	if errors.Is(err, raft.ErrNothingNewToSnapshot) {
		return nil
	}
	return err
}

// await waits until a Raft operation completes or ctx ends.
func await(ctx context.Context, f raft.Future) error {
	abandoned := make(chan struct{})
	defer close(abandoned)
	unblockOn(f, abandoned)
	done := make(chan error, 1)
	go func() { done <- f.Error() }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// unblockOn makes f.Error return when ch is closed. At shutdown, Raft never answers
// entries that are committed but not yet applied, so the waiting goroutine would leak.
// Its futures have the field ShutdownCh for this case, but Apply leaves it nil. Only
// Error reads the field, and only reflection reaches it, because the types are private.
func unblockOn(f raft.Future, ch chan struct{}) {
	future := reflect.Indirect(reflect.ValueOf(f))
	if future.Kind() != reflect.Struct {
		return
	}
	if field := future.FieldByName("ShutdownCh"); field.CanSet() && field.Type() == reflect.TypeOf(ch) && field.IsNil() {
		field.Set(reflect.ValueOf(ch))
	}
}

// Close stops the node and unlocks its directory. It does not wait for other nodes.
func (n *Node) Close() error {
	// Raft's shutdown waits for all network calls in flight before it closes the transport, so a
	// stalled peer could block it. End those calls first: n.stop ends the outgoing ones, and
	// closing the transport ends the incoming ones.
	n.stop()
	shutdown := n.raft.Shutdown()
	err := errors.Join(n.trans.Close(), shutdown.Error())
	n.loops.Wait()
	return errors.Join(err, n.closeAll())
}

func (n *Node) closeAll() error {
	var errs []error
	for _, c := range n.closers {
		errs = append(errs, c.Close())
	}
	return errors.Join(errs...)
}
