package history

import (
	"bytes"
	"encoding/binary"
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

// Field is one option of a Value, such as "LIMIT" or "ATTR region". A flag has no texts, and a list has several.
type Field struct {
	Word  string
	Texts []string
}

func (f Field) equal(other Field) bool {
	return f.Word == other.Word && slices.Equal(f.Texts, other.Texts)
}

// Value is a policy, domain, record or grant as text. It is nil for one that does not exist, and empty for a
// record that has only its name.
type Value []Field

// equal ignores the order of the fields.
func (v Value) equal(other Value) bool {
	return (v == nil) == (other == nil) && len(differingWords(v, other)) == 0
}

// field returns the field with a word, or the zero Field.
func (v Value) field(word string) Field {
	for _, f := range v {
		if f.Word == word {
			return f
		}
	}
	return Field{}
}

// text returns the first text of a word, or "".
func (v Value) text(word string) string {
	if texts := v.field(word).Texts; len(texts) > 0 {
		return texts[0]
	}
	return ""
}

// with appends texts to the last field if that has the word, and otherwise as a new field.
func (v Value) with(word string, texts ...string) Value {
	if len(v) == 0 || v[len(v)-1].Word != word {
		v = append(v, Field{Word: word})
	}
	last := &v[len(v)-1]
	last.Texts = append(last.Texts, texts...)
	return v
}

// differingWords returns the words whose fields differ between a and b.
func differingWords(a, b Value) (words []string) {
	for _, f := range a {
		if !f.equal(b.field(f.Word)) {
			words = append(words, f.Word)
		}
	}
	for _, f := range b {
		if a.field(f.Word).Word == "" {
			words = append(words, f.Word)
		}
	}
	return words
}

// appendValue encodes v. A field that base has too takes one byte.
func appendValue(b []byte, v, base Value) []byte {
	if v == nil {
		return append(b, 0)
	}
	b = binary.AppendUvarint(append(b, 1), uint64(len(v)))
	for _, f := range v {
		same := slices.IndexFunc(base, f.equal)
		b = binary.AppendUvarint(b, uint64(same+1))
		if same < 0 {
			b = wire.AppendList(wire.AppendBytes(b, f.Word), f.Texts, wire.AppendBytes)
		}
	}
	return b
}

func readValue(r *wire.Reader, base Value) Value {
	if r.AtMost(1) == 0 {
		return nil
	}
	fields := wire.ReadList(r, func(r *wire.Reader) Field {
		if same := r.AtMost(int64(len(base))); same > 0 {
			return base[same-1]
		}
		return Field{Word: readText(r), Texts: wire.ReadList(r, readText)}
	})
	if fields == nil {
		return Value{} // it exists, but has only its name
	}
	return fields
}
