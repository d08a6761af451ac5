package raftfsm

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/sync/semaphore"

	"github.com/rlserver/rlserver/internal/base/background"
	"github.com/rlserver/rlserver/policy"
)

// maintenanceLoop runs until the node closes. It saves the cluster id and the noted feature level
// on every node, and calls maintain periodically while this node is the leader.
func (n *Node) maintenanceLoop() {
	defer n.saveLevelNote(0)
	for {
		select {
		case <-n.ctx.Done():
			return
		case <-time.After(background.UntilTick(maintenanceInterval)):
		case <-n.raft.LeaderCh():
			n.leading.Store(false)
		}
		n.saveLevelNote(0)
		if err := n.persistClusterID(); err != nil {
			n.reportFatal(err)
		}
		if n.raft.State() != raft.Leader {
			n.leading.Store(false)
			continue
		}
		if err := n.maintain(); err != nil && n.raft.State() == raft.Leader && n.ctx.Err() == nil {
			n.cfg.Log.Warn("cluster maintenance failed on the leader; retrying", "err", err)
		}
	}
}

// maintain runs one round of the leader's duties: it raises the feature level, gives a new cluster
// its id, adjusts the voters, and deletes expired policies.
func (n *Node) maintain() error {
	if n.transferring.Load() {
		return nil
	}
	ctx, cancel := context.WithTimeout(n.ctx, n.scaled(writeTimeout))
	defer cancel()
	if !hasVote(n.raft, raft.ServerID(n.id)) {
		// A non-voter has won the election; see answerPreVote. Raft makes it step down only if it
		// did not know that its demotion is committed.
		return n.transfer(n.otherVoters())
	}
	if !n.leading.Load() {
		// A new leader first applies all entries that earlier leaders committed.
		if err := await(n.ctx, n.raft.Barrier(n.scaled(writeTimeout))); err != nil {
			return err
		}
		n.downSince = nil
		n.leading.Store(true)
	}
	if n.View().Level() >= MinLevel {
		if err := n.reachMinLevel(ctx); err != nil {
			return err
		}
	}
	if n.View().Cluster == "" {
		id, err := newID(n.cfg.Rand)
		if err != nil {
			return err
		}
		if _, err := n.Propose(ctx, found{id}); err != nil && !Refused(err) {
			return err
		}
	}
	return errors.Join(n.adjustVoters(ctx), n.deleteExpired(ctx), n.deleteEndedGrants(ctx), n.dropLeftovers(ctx))
}

// adjustSnapshotThreshold scales the number of entries between Raft snapshots with the number of
// policies, records and grants. A Raft snapshot contains them all, so this bounds its cost per entry.
func (n *Node) adjustSnapshotThreshold() {
	view := n.View().Policies
	want := max(snapshotEntries, uint64(view.Len()+view.Records().Len()+view.Records().GrantCount()))
	if c := n.raft.ReloadableConfig(); c.SnapshotThreshold < want || c.SnapshotThreshold > 2*want {
		c.SnapshotThreshold = want
		if err := n.raft.ReloadConfig(c); err != nil {
			n.cfg.Log.Warn("cannot change the Raft snapshot threshold", "err", err)
		}
	}
}

// requireDrained returns nil if the member owns no slots. Otherwise it marks the member as draining
// and returns a retryable error. The slots move in the background: by handover if the member is up,
// and by takeover if it is down.
func (n *Node) requireDrained(ctx context.Context, m Member) error {
	owned := n.View().Owned(m.ID)
	if owned == 0 {
		return nil
	}
	if !m.Drains {
		if _, err := n.commitOwn(ctx, NodeDrain{m.ID, true, m.Leaves}); err != nil {
			return err
		}
	}
	return fmt.Errorf("%d slots of %s are still moving to other nodes: try again; %w", owned, m.Name, policy.ErrNotWritten)
}

// servers returns the servers of the latest Raft configuration. It neither blocks nor fails.
func (n *Node) servers() []raft.Server { return n.raft.GetConfiguration().Configuration().Servers }

func (n *Node) server(id string) (raft.Server, bool) {
	for _, s := range n.servers() {
		if string(s.ID) == id {
			return s, true
		}
	}
	return raft.Server{}, false
}

// admit adds a node to the Raft configuration as a non-voter. For a node that is already in the
// configuration, admit only records the bus address, which may have changed.
func (n *Node) admit(ctx context.Context, id, busAddr string) error {
	if err := n.membersMu.lock(ctx); err != nil {
		return err
	}
	defer n.membersMu.unlock()
	if name, removed := n.View().Removed(id); removed {
		return &RefusedError{fmt.Sprintf(removedFormat, name, id, name)}
	}
	n.Heard(id, busAddr)
	if _, ok := n.server(id); ok {
		return nil
	}
	return await(ctx, n.raft.AddNonvoter(raft.ServerID(id), raft.ServerAddress(id+"@"+busAddr), 0, n.scaled(writeTimeout)))
}

func (n *Node) promote(ctx context.Context, id string) error {
	if err := n.membersMu.lock(ctx); err != nil {
		return err
	}
	defer n.membersMu.unlock()
	s, ok := n.server(id)
	switch {
	case !ok:
		return &RefusedError{fmt.Sprintf("node %s is not a member", id)}
	case s.Suffrage == raft.Voter:
		return nil
	}
	index, err := n.checkVoterChange()
	if err != nil {
		return err
	}
	return await(ctx, n.raft.AddVoter(s.ID, s.Address, index, n.scaled(writeTimeout)))
}

// checkVoterChange returns an error if the set of voters must not change yet. A node's lease (its
// right to serve slots) needs a majority of the voters, so every node must adopt the current set
// before the next change. On success it returns the log index of the current Raft configuration.
// Given that index, Raft refuses a change if the configuration has changed since.
func (n *Node) checkVoterChange() (index uint64, err error) {
	// Read the Raft configuration's index before the checks below. If the configuration changes
	// during them, the index is stale and Raft refuses the caller's change of voters.
	if index, err = n.configurationIndex(); err != nil {
		return 0, fmt.Errorf("the voters cannot change yet: %w; %w", err, policy.ErrNotWritten)
	}
	voters := votersOf(n.raft.GetConfiguration().Configuration())
	view := n.View()
	if !slices.Equal(voters, view.Voters) {
		return 0, fmt.Errorf("the last change of voters is not complete: %w", policy.ErrNotWritten)
	}
	if n.cfg.VotersMayChange == nil {
		return index, nil
	}
	blockers, ok := n.cfg.VotersMayChange(view.VotersIndex)
	switch {
	case ok:
		return index, nil
	case len(blockers) > 0:
		return 0, fmt.Errorf("the voters cannot change until these nodes have confirmed the current voters or are declared down: %s; %w", strings.Join(blockers, ", "), policy.ErrNotWritten)
	}
	return 0, fmt.Errorf("the voters cannot change yet: %w", policy.ErrNotWritten)
}

// configurationIndex returns the Raft log index of the last applied Raft configuration. It fails
// rather than return 0, because Raft accepts a change of voters with index 0 without checking for
// concurrent changes. GetConfiguration().Index() is no alternative: it is always 0 in raft v1.8.0.
func (n *Node) configurationIndex() (uint64, error) {
	if index := n.fsm.configurationIndex.Load(); index != 0 {
		return index, nil
	}
	// Take the configuration's index from the newest Raft snapshot. The FSM does not know it,
	// because Raft does not call StoreConfiguration when it restores a snapshot.
	meta, err := n.snapshots.newest()
	if err == nil && meta.ConfigurationIndex == 0 {
		err = errors.New("no configuration has been applied")
	}
	return meta.ConfigurationIndex, err
}

// remove takes a node out of the cluster. It drains the node, demotes it to non-voter, deletes its
// member record, and stops replicating the Raft log to it. In this order, an interrupted removal
// never leaves a non-member with slots or a vote.
func (n *Node) remove(ctx context.Context, id string) (Result, error) {
	if err := n.membersMu.lock(ctx); err != nil {
		return Result{}, err
	}
	defer n.membersMu.unlock()
	if id == n.id && len(n.View().Members()) == 1 {
		return Result{}, &RefusedError{"this node is the only member"}
	}
	if id == n.id {
		return Result{}, &RefusedError{"cannot remove the leader: stop it, or try again when another node is the leader"}
	}
	s, inConfig := n.server(id)
	m, registered := n.View().Member(id)
	if !inConfig && !registered {
		return Result{}, &RefusedError{fmt.Sprintf("node %s is not a member", id)}
	}
	if err := n.requireDrained(ctx, m); err != nil {
		return Result{}, err
	}
	if inConfig && s.Suffrage == raft.Voter {
		index, err := n.checkVoterChange()
		if err != nil {
			return Result{}, err
		}
		if err := await(ctx, n.raft.DemoteVoter(s.ID, index, n.scaled(writeTimeout))); err != nil {
			return Result{}, err
		}
	}
	var result Result
	if registered {
		var err error
		if result, err = n.commitOwn(ctx, nodeRemove{id}); err != nil {
			return result, err
		}
	}
	if inConfig {
		return result, await(ctx, n.raft.RemoveServer(s.ID, 0, n.scaled(writeTimeout)))
	}
	return result, nil
}

// A member that is down can leave the cluster without an operator in two ways. A replaced member
// gets a tombstone, so that it cannot take its name back. An expired member gets none, so that it
// can return with its data directory.

// nodeExpire is the command that deletes a member that is down and has neither slots nor a vote.
// Unlike after nodeRemove, the node may register again.
type nodeExpire struct {
	ID string
}

func (nodeExpire) kind() Type               { return typeNodeExpire }
func (c nodeExpire) append(b []byte) []byte { return appendText(b, c.ID) }
func readNodeExpire(d *decoder) nodeExpire  { return nodeExpire{readID(d)} }

func (c nodeExpire) apply(s *state, index uint64) Result {
	if m := s.members[c.ID]; m.Epoch != 0 {
		return refuse("node %s (%s) is up", m.Name, c.ID)
	}
	tombstones := s.removed
	r := nodeRemove(c).apply(s, index)
	s.removed = tombstones
	return r
}

// Replace asks the leader to remove the member with the given name, so that the node newID can
// register under that name. It fails while the member is up, and does nothing if the name is free
// or belongs to newID.
func (n *Node) Replace(ctx context.Context, name, newID string) error {
	_, err := n.askLeader(ctx, appendText(appendText([]byte{requestReplace}, newID), name))
	return err
}

// replace executes Replace on the leader.
func (n *Node) replace(ctx context.Context, name, newID string) (Result, error) {
	view := n.View()
	old, ok := view.Named(name)
	if !ok || old.ID == newID {
		return Result{Index: view.Index}, nil
	}
	r, err := n.retire(ctx, old.ID, nodeRemove{old.ID})
	if err == nil {
		n.cfg.Log.Warn("removed a member that is down, because a new node has its name", "node", name, "old-id", old.ID, "new-id", newID)
	}
	return r, err
}

// Expire deletes a member that is down and has neither slots nor a vote. The node can join again
// with its data directory. Only the leader may call Expire.
func (n *Node) Expire(ctx context.Context, id string) error {
	if n.View().Votes(id) {
		return &RefusedError{fmt.Sprintf("node %s is a voter", id)}
	}
	if err := n.View().CheckMembers(Requires(nodeExpire{})); err != nil {
		return err
	}
	_, err := n.retire(ctx, id, nodeExpire{id})
	return err
}

// retire takes a member that is down out of the Raft configuration, and then commits c, which must
// delete the member. If it is interrupted, the node stays a member, so that a later call finishes
// the work or the node is admitted again.
func (n *Node) retire(ctx context.Context, id string, c Command) (Result, error) {
	if err := n.membersMu.lock(ctx); err != nil {
		return Result{}, err
	}
	defer n.membersMu.unlock()
	// Block registrations and apply those in the Raft log, so that the member stays down after the
	// check.
	if err := n.registerMu.lock(ctx); err != nil {
		return Result{}, err
	}
	defer n.registerMu.unlock()
	if err := await(ctx, n.raft.Barrier(n.scaled(writeTimeout))); err != nil {
		return Result{}, err
	}
	view := n.View()
	m, ok := view.Member(id)
	switch {
	case !ok:
		return Result{}, fmt.Errorf("node %s is no longer a member: %w", id, policy.ErrNotWritten)
	case m.Epoch != 0 || id == n.id:
		return Result{}, &RefusedError{fmt.Sprintf("node %s (%s) is up", m.Name, id)}
	case view.Owned(id) > 0:
		return Result{}, &RefusedError{fmt.Sprintf("node %s (%s) still owns slots", m.Name, id)}
	}
	if s, inConfig := n.server(id); inConfig {
		var index uint64
		if s.Suffrage == raft.Voter {
			var err error
			if index, err = n.checkVoterChange(); err != nil {
				return Result{}, err
			}
		}
		if err := await(ctx, n.raft.RemoveServer(s.ID, index, n.scaled(writeTimeout))); err != nil {
			return Result{}, err
		}
	}
	return n.commitOwn(ctx, c)
}

// maxExpiredPerRound limits how many policies one round of maintenance deletes.
const maxExpiredPerRound = 256

func (n *Node) past() int64 {
	if n.cfg.Past == nil {
		return n.cfg.Now().UnixNano()
	}
	return n.cfg.Past()
}

// deleteExpired deletes temporary policies whose time is over. They already match no request, so
// this only frees their names and memory. Each deletion requires the version that has expired, so a
// policy that is renewed in the meantime stays.
func (n *Node) deleteExpired(ctx context.Context) error {
	var expired []*policy.Rule
	now := n.past()
	for r := range n.View().Policies.Temporary() {
		if !r.Expired(now) || len(expired) == maxExpiredPerRound {
			break
		}
		expired = append(expired, r)
	}
	if len(expired) > 0 && n.store.room.check(0) != nil {
		return nil //nolint:nilerr // the deletions can wait for disk space, and boundLog reports its lack
	}
	// Propose concurrently, so that Raft writes the entries to disk together.
	errs := make([]error, len(expired))
	var proposals sync.WaitGroup
	for i, r := range expired {
		proposals.Go(func() { _, errs[i] = n.Propose(ctx, PolicyDelete{r.Name, &r.Version}) })
	}
	proposals.Wait()
	for _, err := range errs {
		if _, renewed := errors.AsType[*policy.VersionError](err); err != nil && !renewed {
			return err
		}
	}
	return nil
}

// deleteEndedGrants deletes grants that no longer count. That frees their memory.
func (n *Node) deleteEndedGrants(ctx context.Context) (err error) {
	now := n.past()
	for first := range n.View().Policies.Records().AllGrants() {
		if first.End <= now && n.store.room.check(0) == nil {
			_, err = n.Propose(ctx, grantsExpire{now})
		}
		break
	}
	return err
}

// writeLock is a sync.RWMutex for holders that wait for other nodes. The wait for it ends with the
// caller's context, and does not stop the simulated time of a test.
type writeLock struct{ holders *semaphore.Weighted }

const allHolders = math.MaxInt32

func newWriteLock() writeLock { return writeLock{semaphore.NewWeighted(allHolders)} }

func (l writeLock) lock(ctx context.Context) error  { return l.acquire(ctx, allHolders) }
func (l writeLock) unlock()                         { l.holders.Release(allHolders) }
func (l writeLock) rLock(ctx context.Context) error { return l.acquire(ctx, 1) }
func (l writeLock) rUnlock()                        { l.holders.Release(1) }

func (l writeLock) acquire(ctx context.Context, holders int64) error {
	if l.holders.Acquire(ctx, holders) != nil {
		return fmt.Errorf("an earlier change of the members has not ended: %w", policy.ErrNotWritten)
	}
	return nil
}
