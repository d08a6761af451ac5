package policy

import (
	"hash/maphash"
	"iter"
	"slices"
)

// Requests find a record in two steps: from a hash to the record's number, and from there to the record.
// Both use arrays, which take a third of a B-tree's cache misses. The index has no pointers to records,
// so the garbage collector visits them only in the order of their numbers.

const pageItems = 256

// pagedArray is an array of any length that is cheap to copy, because copies share their pages until
// they change them. The zero value has only zero items.
type pagedArray[T any] struct {
	pages []*[pageItems]T
	own   []bool // for each page, whether no copy shares it; only set and copy use this
}

func (a *pagedArray[T]) at(i uint32) (item T) {
	if n := int(i / pageItems); n < len(a.pages) && a.pages[n] != nil {
		return a.pages[n][i%pageItems]
	}
	return item
}

func (a *pagedArray[T]) set(i uint32, item T) {
	n := int(i / pageItems)
	for len(a.pages) <= n {
		a.pages, a.own = append(a.pages, nil), append(a.own, false)
	}
	if !a.own[n] {
		page := new([pageItems]T)
		if shared := a.pages[n]; shared != nil {
			*page = *shared
		}
		a.pages[n], a.own[n] = page, true
	}
	a.pages[n][i%pageItems] = item
}

// unshared iterates over the items of a in the pages that other does not share, each with the item that other has there.
func (a *pagedArray[T]) unshared(other *pagedArray[T]) iter.Seq2[T, T] {
	return func(yield func(T, T) bool) {
		for n, page := range a.pages {
			if page == nil || n < len(other.pages) && other.pages[n] == page {
				continue
			}
			for i := range page {
				if !yield(page[i], other.at(uint32(n*pageItems+i))) {
					return
				}
			}
		}
	}
}

func (a *pagedArray[T]) copy() pagedArray[T] {
	clear(a.own)
	return pagedArray[T]{pages: slices.Clone(a.pages), own: make([]bool, len(a.own))}
}

// recordIndex is a hash table of record numbers. It has 65,536 immutable lists, each with about 15 items
// for a million records.
type recordIndex struct{ lists pagedArray[[]indexItem] }

type indexItem struct{ tag, number uint32 }

// splitHash returns the list and the tag of a hash.
func splitHash(hash uint64) (list, tag uint32) { return uint32(hash >> 48), uint32(hash) }

// listOf returns the list of a subject in a table without tags.
func listOf(seed maphash.Seed, subject []byte) uint32 {
	list, _ := splitHash(maphash.Bytes(seed, subject))
	return list
}

// find returns the first number with the hash that is wanted. wanted may also get a few other numbers.
func (x *recordIndex) find(hash uint64, wanted func(number uint32) bool) (number uint32, ok bool) {
	list, tag := splitHash(hash)
	for _, item := range x.lists.at(list) {
		if item.tag == tag && wanted(item.number) {
			return item.number, true
		}
	}
	return 0, false
}

func (x *recordIndex) add(hash uint64, number uint32) {
	list, tag := splitHash(hash)
	x.lists.set(list, slices.Concat(x.lists.at(list), []indexItem{{tag, number}}))
}

// remove undoes one call of add.
func (x *recordIndex) remove(hash uint64, number uint32) {
	list, tag := splitHash(hash)
	items := x.lists.at(list)
	i := slices.Index(items, indexItem{tag, number})
	x.lists.set(list, slices.Concat(items[:i], items[i+1:]))
}

func (x *recordIndex) copy() recordIndex { return recordIndex{x.lists.copy()} }
