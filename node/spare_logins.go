package node

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/rlserver/rlserver/ops/acl"
	"github.com/rlserver/rlserver/report/activity"
)

const (
	spareLoginAge    = 5 * time.Minute // how long a node remembers a login with a spare password
	maxSpareCallers  = 8               // of one user in a node's health
	maxUsersInHealth = 16
)

// place is where a caller connects from, and to.
type place struct{ host, entrance string }

// spareLogins remembers who has logged in with another password than the user's first. The zero value is ready,
// and safe for concurrent use.
type spareLogins struct {
	mu   sync.Mutex
	last map[*acl.User]map[place]int64 // by the result of the login, which stands for one password
}

// add keeps one caller more than a report has, so that the report can say that it is incomplete.
func (s *spareLogins) add(user *acl.User, at place, now int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.last == nil {
		s.last = map[*acl.User]map[place]int64{}
	}
	if s.last[user] == nil {
		s.last[user] = map[place]int64{}
	}
	callers := s.last[user]
	if callers[at] = now; len(callers) <= maxSpareCallers+1 {
		return
	}
	oldest := at
	for p, last := range callers {
		if last < callers[oldest] {
			oldest = p
		}
	}
	delete(callers, oldest)
}

// recent returns the callers by the name of their user. It forgets those whose password is no spare any more.
func (s *spareLogins) recent(now int64) map[string][]activity.SpareCaller {
	s.mu.Lock()
	defer s.mu.Unlock()
	byName := map[string][]activity.SpareCaller{}
	for user, callers := range s.last {
		maps.DeleteFunc(callers, func(_ place, last int64) bool { return time.Duration(now-last).Abs() >= spareLoginAge })
		if len(callers) == 0 || !user.Current().UsedSpare() {
			delete(s.last, user)
			continue
		}
		for p, last := range callers {
			byName[user.Name] = append(byName[user.Name], activity.SpareCaller{Host: p.host, Entrance: p.entrance, Last: last})
		}
	}
	return byName
}

// spareObserver is told of a login with a spare password.
type spareObserver func(user *acl.User, addr string)

func (n *Node) spareLoginsAt(entrance string) spareObserver {
	return func(user *acl.User, addr string) {
		n.spares.add(user, place{hostOf(addr), entrance}, n.now())
	}
}

// passwordHealth describes the passwords of the users. If there are too many, it prefers those that are changing.
func (n *Node) passwordHealth(now int64) []activity.Secret {
	users := n.users.Current()
	var several, single []activity.Secret
	for _, name := range users.Names() {
		switch user := users.Named(name); {
		case !user.HasPassword():
		case user.HasSpare():
			several = append(several, activity.Secret{Name: name, Several: true, AwaitsSwap: user.AwaitsSwap()})
		default:
			single = append(single, activity.Secret{Name: name})
		}
	}
	if len(several) > 0 {
		n.noteOpenSpareLogins(now)
	}
	byName := n.spares.recent(now)
	for i := range several {
		callers := byName[several[i].Name]
		slices.SortFunc(callers, func(a, b activity.SpareCaller) int { return cmp.Compare(b.Last, a.Last) })
		several[i].Callers = callers[:min(len(callers), maxSpareCallers)]
		several[i].MoreCallers = len(callers) > maxSpareCallers
	}
	slices.SortStableFunc(several, func(a, b activity.Secret) int { return len(b.Callers) - len(a.Callers) })
	all := slices.Concat(several, single)
	return all[:min(len(all), maxUsersInHealth)]
}

// noteOpenSpareLogins adds the open Redis connections, whose password may have become a spare long after the login.
func (n *Node) noteOpenSpareLogins(now int64) {
	for _, client := range n.server.Clients() {
		login, _ := client.Login.(*acl.User)
		if user := login.Current(); user.UsedSpare() {
			n.spares.add(user, place{hostOf(client.RemoteAddr), overRESP}, now)
		}
	}
}
