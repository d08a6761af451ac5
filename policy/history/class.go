package history

import (
	"slices"
	"strings"
)

// class is a group of changes with bounds of its own, so that frequent changes do not push out rare ones. The
// numbers are stored on disk.
type class uint8

const (
	lists    class = iota // blocks, temporary policies, and new values in a list of clients or attributes
	settings              // other policies, and domains
	clients               // records and grants
	quotaResets
	otherResets
	classCount
)

// bounds limits a class. One change cannot take all of its bytes.
type bounds struct{ changes, bytes, bytesOfOne int }

func (c class) bounds() bounds {
	return [...]bounds{
		lists:       {2000, 12 << 20, 8 << 20},
		settings:    {2000, 12 << 20, 8 << 20},
		clients:     {10_000, 48 << 20, 32 << 20},
		quotaResets: {2000, 2 << 20, 1 << 20},
		otherResets: {1000, 2 << 20, 1 << 20},
	}[c]
}

func (e Edit) class() class {
	if e.Kind == Record || e.Kind == Grant {
		return clients
	}
	before, after := e.Values()
	passing := func(v Value) bool { return v == nil || v.text(limitWord) == "0" || v.expires() != 0 }
	noList := func(word string) bool {
		was, is := len(before.field(word).Texts), len(after.field(word).Texts)
		return word != clientWord && !strings.HasPrefix(word, attrPrefix) || min(was, is) == 0 ||
			max(was, is) == 1 && !before.isPacked() && !after.isPacked()
	}
	words := slices.DeleteFunc(differingWords(before, after), func(word string) bool { return word == packedWord })
	if passing(before) && passing(after) || len(words) > 0 && !slices.ContainsFunc(words, noList) {
		return lists
	}
	return settings
}
