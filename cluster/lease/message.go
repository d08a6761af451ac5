package lease

// Message is a lease message (Request, answer, poll, testimony) or a handover message (Copy,
// Receipt).
type Message interface {
	kind() byte
}

// Request asks a voter for a lease grant. Every node sends it to every voter.
type Request struct {
	Epoch  uint64 // Raft log index of the sender's registration
	Sent   int64  // the sender's clock before sending, not negative; the answer echoes it
	Lease  int64  // requested duration of the grant, in nanoseconds
	Voters uint64 // Raft log index of the sender's voter set; never decreases within an epoch
}

// verdict states whether a voter granted a Request.
type verdict byte

// Possible results of a grant request.
const (
	// promised grants the request: the voter will not vote for a takeover of the node's slots for
	// the requested duration plus the worst-case clock drift.
	promised verdict = 1
	// behind means that the voter has not applied the requester's registration yet.
	behind verdict = 2
	// refused means that the voter has fenced the epoch or knows that it has ended. The requester
	// must register again to get further grants.
	refused verdict = 3
)

// answer is a voter's reply to a grant Request.
type answer struct {
	Epoch   uint64 // copied from Request.Epoch
	Sent    int64  // copied from Request.Sent
	Verdict verdict
}

// Suspect identifies a node, with its epoch, that has stopped sending grant requests to the leader.
type Suspect struct {
	Node  NodeID
	Epoch uint64
}

// poll is the leader's request that a voter fence the suspects: refuse them all further lease
// grants, so that their slots can be taken over. It also asks which voter set each node uses.
type poll struct {
	Suspects []Suspect // the nodes to fence; at most maxList
}

// report records which voter set a node uses for its lease, as stated in the node's Request.
type report struct {
	Node   NodeID
	Epoch  uint64
	Voters uint64
}

// testimony is a voter's reply to a poll. The voter never again grants a lease to the epochs in
// Withdrawn. This holds only while Epoch is the voter's current epoch, because a restarted voter
// has forgotten what it fenced.
type testimony struct {
	Epoch     uint64    // the voter's epoch; 0 if it is unregistered and so fences nothing
	Withdrawn []Suspect // the epochs that the voter has fenced; at most maxList
	Reports   []report  // the voter set that each node uses; at most maxList
}

func (Request) kind() byte   { return 1 }
func (answer) kind() byte    { return 2 }
func (poll) kind() byte      { return 3 }
func (testimony) kind() byte { return 4 }
func (Copy) kind() byte      { return 5 }
func (Receipt) kind() byte   { return 6 }

// Envelope is a message with its recipient.
type Envelope struct {
	To      NodeID
	Message Message
}

// Register asks the caller to propose this node's registration to the Raft log. The caller adds the
// node's name, addresses and feature level.
type Register struct {
	Nonce Nonce
	Lease int64 // the node's lease time, in nanoseconds
}

// TakeOver asks the leader to propose a Raft entry that ends a node's epoch and reassigns its
// slots. The state machine applies the entry only if Epoch is still current and Witnesses contains
// a majority of the current voters, each with its current epoch.
type TakeOver struct {
	Node      NodeID
	Epoch     uint64
	Witnesses []Witness
	Silent    []Suspect // nodes that may be taken over next, and so should get no slots
}

// Witness is one vote for a takeover: a voter that refuses the failed node all further lease
// grants, with the voter's own epoch (Raft log index of its registration) when it voted.
type Witness struct {
	Node  NodeID
	Epoch uint64
}

// Output lists what the caller must do after a step of a Node. The caller must publish Lease before
// it sends any message, because a Request assures the voters that this node no longer uses a lease
// from an older voter set.
type Output struct {
	Lease     Lease
	Send      []Envelope
	Register  *Register // registration to propose, or nil
	TakeOvers []TakeOver
}

func (o *Output) send(to NodeID, m Message) {
	o.Send = append(o.Send, Envelope{To: to, Message: m})
}
