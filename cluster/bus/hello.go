package bus

import (
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io"

	"github.com/rlserver/rlserver/internal/base/wire"
)

// greetingVersion is the version of the greeting format. Nodes with different versions refuse each other;
// compatible extensions use Identity.Level instead.
const greetingVersion = 1

// Size limits of a greeting, in bytes.
const (
	maxCluster = 64  // maximum length of a cluster id
	MaxName    = 128 // maximum length of a node name
	maxReason  = 200 // maximum length of the text in a refusal
	maxHello   = 512 // maximum size of an encoded greeting, without its length prefix
)

// nodeBytes is the size of a node id on the wire. Elsewhere the id is a hex string.
const nodeBytes = 20

// Identity is a node's description of itself in the greeting. The TLS handshake authenticates only
// the node's role, not these fields.
type Identity struct {
	Cluster string // cluster id of at most maxCluster bytes; empty if not known yet
	Node    string // permanent node id: 40 lowercase hex digits
	Name    string // node name chosen by the operator, 1 to MaxName bytes
	Level   uint32 // feature level that the node supports
}

// validate returns an error that lists every field that a greeting cannot encode.
func (id *Identity) validate() error {
	var errs []error
	if len(id.Cluster) > maxCluster {
		errs = append(errs, fmt.Errorf("bus: a cluster's id must have at most %d bytes, got %d", maxCluster, len(id.Cluster)))
	}
	if _, err := parseNode(id.Node); err != nil {
		errs = append(errs, err)
	}
	if n := len(id.Name); n < 1 || n > MaxName {
		errs = append(errs, fmt.Errorf("bus: a node's name must have 1 to %d bytes, got %d", MaxName, n))
	}
	return errors.Join(errs...)
}

func parseNode(s string) (id [nodeBytes]byte, err error) {
	if len(s) == hex.EncodedLen(nodeBytes) {
		_, err = hex.Decode(id[:], []byte(s))
	}
	if err != nil || hex.EncodeToString(id[:]) != s {
		return id, fmt.Errorf("bus: a node's id must be %d lowercase hex digits, got %q", hex.EncodedLen(nodeBytes), s)
	}
	return id, nil
}

// Hello describes the peer of a connection: its identity, its role and the lane.
type Hello struct {
	Identity

	Role Role // taken from the peer's key or certificate
	Lane Lane
}

// Kinds of greetings, stored in the byte after the version. Refusals have the same format in all
// protocol versions.
const (
	kindHello   = 1
	kindRefusal = 2
)

// greeting is the first message that each side sends after the TLS handshake. It starts with a
// length (2 bytes, big-endian), the version and the kind.
//
// A hello continues with the lane, the feature level, the expected node id (a 0 byte, or a 1 byte
// and the id), the sender's id, the cluster id and the name. The last two have 1-byte length
// prefixes.
//
// A refusal continues with the Reason (1 byte) and a text for log messages.
type greeting struct {
	hello   Hello         // the sender's description; Role is not transmitted
	wanted  string        // node id that the dialer expects; empty accepts any node
	refusal *refusedError // nil unless the sender refuses the connection
}

var errGreeting = errors.New("bus: malformed greeting")

var errVersion = fmt.Errorf("bus: unsupported greeting version; this node uses version %d", greetingVersion)

// appendGreeting appends the encoding of g to b. It fails if the identity in g is invalid.
func appendGreeting(b []byte, g *greeting) ([]byte, error) {
	start := len(b)
	b = append(b, 0, 0, greetingVersion)
	if r := g.refusal; r != nil {
		b = append(b, kindRefusal, byte(r.Reason))
		b = append(b, r.Detail[:min(len(r.Detail), maxReason)]...)
	} else {
		if err := g.hello.validate(); err != nil {
			return nil, err
		}
		id, err := parseNode(g.hello.Node)
		if err != nil {
			return nil, err
		}
		b = append(b, kindHello, byte(g.hello.Lane))
		b = binary.BigEndian.AppendUint32(b, g.hello.Level)
		if b, err = appendWanted(b, g.wanted); err != nil {
			return nil, err
		}
		b = append(b, id[:]...)
		b = append(append(b, byte(len(g.hello.Cluster))), g.hello.Cluster...)
		b = append(append(b, byte(len(g.hello.Name))), g.hello.Name...)
	}
	binary.BigEndian.PutUint16(b[start:], uint16(len(b)-start-2))
	return b, nil
}

func appendWanted(b []byte, node string) ([]byte, error) {
	if node == "" {
		return append(b, 0), nil
	}
	id, err := parseNode(node)
	return append(append(b, 1), id[:]...), err
}

// readGreeting reads one greeting of at most maxHello bytes. It never reads past the greeting.
func readGreeting(r io.Reader) (*greeting, error) {
	var head [2]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return nil, err
	}
	n := binary.BigEndian.Uint16(head[:])
	if n < 3 || n > maxHello {
		return nil, errGreeting
	}
	b := make([]byte, n)
	if _, err := io.ReadFull(r, b); err != nil {
		if errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF
		}
		return nil, err
	}
	return parseGreeting(b)
}

// parseGreeting decodes a greeting without its length prefix. It accepts only the canonical
// encoding.
func parseGreeting(b []byte) (*greeting, error) {
	if len(b) < 3 {
		return nil, errGreeting
	}
	version, kind, b := b[0], b[1], b[2:]
	if kind == kindRefusal {
		if len(b)-1 > maxReason {
			return nil, errGreeting
		}
		return &greeting{refusal: &refusedError{Reason: Reason(b[0]), Detail: string(b[1:]), ByPeer: true}}, nil
	}
	if version != greetingVersion {
		return nil, errVersion
	}
	if kind != kindHello {
		return nil, errGreeting
	}
	r := wire.NewReader(b)
	g := &greeting{hello: Hello{Lane: Lane(r.Byte())}}
	if level := r.Take(4); level != nil {
		g.hello.Level = binary.BigEndian.Uint32(level)
	}
	switch r.Byte() {
	case 0:
	case 1:
		g.wanted = hex.EncodeToString(r.Take(nodeBytes))
	default:
		return nil, errGreeting
	}
	g.hello.Node = hex.EncodeToString(r.Take(nodeBytes))
	g.hello.Cluster = string(r.Take(int(r.Byte())))
	g.hello.Name = string(r.Take(int(r.Byte())))
	if r.End() != nil || g.hello.validate() != nil {
		return nil, errGreeting
	}
	return g, nil
}
