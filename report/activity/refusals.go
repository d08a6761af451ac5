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

	// Refusals last once there have been doubtCount of them over doubtTime. A pause of doubtfulAge ends that.
	// nginx asks a failed node only every ten seconds.
	doubtCount  = 3
	doubtTime   = 20 * time.Second
	doubtfulAge = 30 * time.Second
)

// Caller is who was refused, and why.
type Caller struct {
	User     string // "" unless the user exists, because another name may be a misplaced password
	Host     string // the address without its port
	Entrance string // such as "over RESP"
	Why      string // holds no text of the caller's
	Cure     string // "" for a login or a right
}

// OnAdminAddr is the Entrance of the admin server, whose callers ask for no decisions.
const OnAdminAddr = "on --admin-addr"

// Refusal counts the connections, logins or commands that a node has refused one caller.
type Refusal struct {
	Caller
	Count uint64
	Last  int64 // Unix nanoseconds by the node's clock
	Brief bool  // they do not last, as with a mistyped password
}

// Refusals remembers the callers that a node has refused lately. The zero value is ready, and safe for
// concurrent use.
type Refusals struct {
	mu  sync.Mutex
	all []remembered
}

type remembered struct {
	Refusal

	doubtful bool
	first    int64  // of the refusals since the latest pause
	series   uint64 // their number
	probes   uint64 // from the same host at the same entrance, since first
}

func (r remembered) paused(now int64) bool { return time.Duration(now-r.Last).Abs() >= doubtfulAge }

// lasts reports whether the caller keeps being refused.
func (r remembered) lasts(now int64) bool {
	return !r.paused(now) && r.Last-r.first >= int64(doubtTime) && r.series >= doubtCount
}

// reported is false while the caller may be a port scanner, which soon moves on, or mostly tries other things.
func (r remembered) reported(now int64) bool {
	if !r.doubtful {
		return true
	}
	return r.lasts(now) && r.Count > 2*r.probes
}

// Add counts a refusal, and reports it at once. If there is no room for its caller, that replaces the least
// important one.
func (r *Refusals) Add(caller Caller, now int64) { r.add(caller, false, now) }

// AddDoubtful is Add for a refusal that a port scanner can cause too. It is reported only while it keeps happening.
func (r *Refusals) AddDoubtful(caller Caller, now int64) { r.add(caller, true, now) }

func (r *Refusals) add(caller Caller, doubtful bool, now int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.expire(now)
	if i := slices.IndexFunc(r.all, func(known remembered) bool { return known.Caller == caller }); i >= 0 {
		if r.all[i].paused(now) {
			r.all[i].first, r.all[i].series = now, 0
		}
		r.all[i].series++
		r.all[i].Count++
		r.all[i].Last = now
		r.all[i].doubtful = r.all[i].doubtful && doubtful
		return
	}
	if len(r.all) == maxRefusals {
		slices.SortFunc(r.all, byImportance)
		r.all = r.all[:maxRefusals-1]
	}
	r.all = append(r.all, remembered{Refusal: Refusal{Caller: caller, Count: 1, Last: now}, doubtful: doubtful, first: now, series: 1})
}

// AddProbe counts a connection that has sent what no caller of the entrance would.
func (r *Refusals) AddProbe(host, entrance string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i := range r.all {
		if r.all[i].Host == host && r.all[i].Entrance == entrance {
			r.all[i].probes++
		}
	}
}

// Forget drops the refusals of a caller.
func (r *Refusals) Forget(caller Caller) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.all = slices.DeleteFunc(r.all, func(known remembered) bool { return known.Caller == caller })
}

// Recent returns the refusals to report, the most important first.
func (r *Refusals) Recent(now int64) (all []Refusal) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.expire(now)
	slices.SortFunc(r.all, byImportance)
	for _, one := range r.all {
		if one.reported(now) {
			one.Brief = !one.lasts(now)
			all = append(all, one.Refusal)
		}
	}
	return all
}

func (r *Refusals) expire(now int64) {
	r.all = slices.DeleteFunc(r.all, func(old remembered) bool {
		age := time.Duration(now - old.Last).Abs() // a starting node may correct its date
		return age >= refusalAge || old.doubtful && age >= doubtfulAge
	})
}

// byImportance puts existing users first, so that a scan from many addresses cannot hide a proxy with an
// old password. Then come the most frequent refusals, and the latest.
func byImportance(a, b remembered) int {
	switch {
	case a.User != "" && b.User == "":
		return -1
	case a.User == "" && b.User != "":
		return 1
	}
	return cmp.Or(cmp.Compare(b.Count, a.Count), cmp.Compare(b.Last, a.Last))
}
