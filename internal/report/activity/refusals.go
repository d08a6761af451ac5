package activity

import (
	"cmp"
	"slices"
	"sync"
	"time"
)

const (
	// refusalAge is how long a node remembers a caller after its latest refusal.
	refusalAge = 5 * time.Minute
	// maxRefusals is the number of callers that a node remembers.
	maxRefusals = 32
)

// Caller is who was refused, and why.
type Caller struct {
	User     string // "" unless the user exists, because another name may be a misplaced password
	Host     string // the address without its port
	Entrance string // such as "over RESP"
	Why      string // holds no text of the caller's
}

// Refusal counts the logins or decisions that a node has refused one caller.
type Refusal struct {
	Caller
	Count uint64
	Last  int64 // Unix nanoseconds by the node's clock
}

// Refusals remembers the callers that a node has refused lately. The zero value is ready, and safe for
// concurrent use.
type Refusals struct {
	mu  sync.Mutex
	all []Refusal
}

// Add counts a refusal. If there is no room for its caller, that replaces the least important one.
func (r *Refusals) Add(caller Caller, now int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.expire(now)
	i := slices.IndexFunc(r.all, func(known Refusal) bool { return known.Caller == caller })
	switch {
	case i >= 0:
		r.all[i].Count++
		r.all[i].Last = now
	case len(r.all) == maxRefusals:
		slices.SortFunc(r.all, byImportance)
		r.all[maxRefusals-1] = Refusal{Caller: caller, Count: 1, Last: now}
	default:
		r.all = append(r.all, Refusal{Caller: caller, Count: 1, Last: now})
	}
}

// Recent returns the refusals of the last minutes, the most important first.
func (r *Refusals) Recent(now int64) []Refusal {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.expire(now)
	return slices.SortedFunc(slices.Values(r.all), byImportance)
}

func (r *Refusals) expire(now int64) {
	r.all = slices.DeleteFunc(r.all, func(old Refusal) bool { return now-old.Last >= int64(refusalAge) })
}

// byImportance puts existing users first, so that a scan from many addresses cannot hide a proxy with an
// old password. Then come the most frequent refusals, and the latest.
func byImportance(a, b Refusal) int {
	switch {
	case a.User != "" && b.User == "":
		return -1
	case a.User == "" && b.User != "":
		return 1
	}
	return cmp.Or(cmp.Compare(b.Count, a.Count), cmp.Compare(b.Last, a.Last))
}
