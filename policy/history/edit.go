package history

import (
	"bytes"
	"slices"

	"github.com/rlserver/rlserver/internal/base/wire"
	"github.com/rlserver/rlserver/policy/envoyconfig"
)

// Kind is what an Edit is about. The numbers are stored on disk.
type Kind uint8

// The kinds.
const (
	Policy Kind = iota
	Domain
	Record
	Grant
	Bucket // was reset
	kindCount
)

// KindNames returns the name of each Kind.
func KindNames() []string { return []string{"policy", "domain", "record", "grant", "bucket"} }

func (k Kind) String() string { return KindNames()[k] }

// Key names the subject of an Edit.
type Key struct {
	Kind Kind
	Name string // of the policy, the domain or the client
	In   string // the policy or shared bucket, for Grant and Bucket
}

func (k Key) String() string {
	text := k.Kind.String()
	if k.Name != "" {
		text += " " + shown(k.Name)
	}
	if k.In != "" {
		text += " in " + shown(k.In)
	}
	return text
}

// Edit is what a change did to one policy, domain, record, grant or bucket. It is immutable.
type Edit struct {
	Key
	values []byte // both, encoded; then the deltas of a packed policy
}

func newEdit(key Key, before, after Value) Edit {
	values := appendValue(make([]byte, 0, 256), before, nil)
	return Edit{key, bytes.Clone(appendValue(values, after, before))}
}

// Values returns the old and the new value.
func (e Edit) Values() (before, after Value) {
	r := wire.NewReader(e.values)
	before = readValue(&r, nil)
	return before, readValue(&r, before)
}

// Creates reports whether there is no old value. It reads only the first byte; see appendValue.
func (e Edit) Creates() bool { return bytes.HasPrefix(e.values, []byte{0}) }

// Deletes reports whether there is no new value.
func (e Edit) Deletes() bool {
	_, after := e.Values()
	return after == nil
}

// size returns about the bytes of memory that e takes.
func (e Edit) size() int {
	const header = 64
	return header + len(e.Name) + len(e.In) + len(e.values)
}

// Concerns reports whether e has name in its key, or is about a policy for the client with that name. A list of
// clients concerns only those that enter or leave it, unless the policy changes otherwise too.
func (e Edit) Concerns(name string) bool {
	if e.Name == name || e.In == name || e.Kind == Domain && envoyconfig.NamePrefix+e.Name == name {
		return true
	}
	if e.Kind == Policy && e.movesClient(name) {
		return true
	}
	if e.Kind != Policy || !bytes.Contains(e.values, []byte(name)) {
		return false
	}
	before, after := e.Values()
	was := slices.Contains(before.Clients(), name)
	is := slices.Contains(after.Clients(), name)
	return was != is || was && !slices.Equal(differingWords(before, after), []string{clientWord})
}
