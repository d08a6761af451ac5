package state

import (
	"errors"
	"fmt"
	"testing"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

const shopPolicies = "month WINDOW 1mo; day SCOPE d WINDOW 1d LIMIT 5; year SCOPE y WINDOW 1y LIMIT 1; " +
	"rate SCOPE r WINDOW 1h LIMIT 1; login SCOPE l WINDOW 1h LIMIT 1 ONLOSS empty; ban SCOPE b WINDOW 1m LIMIT 1 PENALTY 30d; " +
	"paths SCOPE p WINDOW 1y LIMIT 1 PER endpoint,client"

// shop is an owner with many customers, on the last day of their month.
type shop struct {
	*owner

	customers []string
}

func newShop(t *testing.T, customers int, memory int64) *shop {
	t.Helper()
	s := &shop{owner: newOwner(t, shopPolicies)}
	records := s.view.Records().Copy()
	for i := range customers {
		s.customers = append(s.customers, fmt.Sprint("customer", i))
		_, err := records.Apply(&policy.RecordChange{Name: s.customers[i]}, 1, s.now)
		s.must(err)
	}
	s.view, s.now = s.view.WithRecords(records), january(31)
	s.SetMaxMemory(memory)
	return s
}

func (s *shop) bucket(name, client, endpoint string) Ask {
	rule, about := s.view.Get(name), &policy.Request{Client: []byte(client), Endpoint: []byte(endpoint)}
	return Ask{Slot: Slot(about.Client), Key: rule.Bucket(nil, about), Spec: rule.Spec, Strict: rule.Strict(), Penalty: rule.Penalty}
}

func (s *shop) use(a Ask, units int64) error {
	_, err := s.DecideAll([]Ask{a}, take(units), s.now, make([]limit.Decision, 1))
	return err
}

// eachUses charges the month of each customer with 1 to 90 % of its limit.
func (s *shop) eachUses() {
	for i, name := range s.customers {
		s.must(s.use(s.bucket("month", name, ""), int64(10+i%891)))
	}
}

func (s *shop) used(a Ask) int64 {
	return a.Spec.Limit - s.PeekCopy(&a, true, take(0), s.now).Remaining
}

// lost returns how many customers lack the units of eachUses.
func (s *shop) lost() (n int64) {
	for i, name := range s.customers {
		if s.used(s.bucket("month", name, "")) != int64(10+i%891) {
			n++
		}
	}
	return n
}

// floods are what visitors can send. An error for a visitor is no failure.
func floods() map[string]func(s *shop, i int) {
	visitors := func(name, format string, units int64) func(*shop, int) {
		return func(s *shop, i int) { _ = s.use(s.bucket(name, fmt.Sprintf(format, i), ""), units) }
	}
	return map[string]func(*shop, int){
		"days":          visitors("day", "visitor%d", 5),
		"years":         visitors("year", "visitor%d", 1),
		"hours":         visitors("rate", "visitor%d", 1),
		"one slot":      visitors("year", "{x}%d", 1),
		"penalties":     visitors("ban", "visitor%d", 2),
		"strict":        visitors("login", "visitor%d", 1),
		"keys":          func(s *shop, i int) { _, _ = s.Decide(fmt.Append(nil, i), perYear, take(1000), s.now) },
		"as a customer": func(s *shop, i int) { _ = s.use(s.bucket("paths", s.customers[0], fmt.Sprint("/", i)), 1) },
		"with IDs": func(s *shop, i int) {
			_, _ = s.Decide(fmt.Append(nil, i), perYear, limit.Request{Cost: 1, ID: 1, Once: true}, s.now)
		},
	}
}

func (s *shop) flood(name string) {
	send := floods()[name]
	for i := range 3000 {
		s.now += 1000
		send(s, i)
	}
	if got := s.Stats(); got.MemoryBytes < got.MaxMemory*9/10 {
		s.t.Fatalf("the flood has not filled the memory: %+v", got)
	}
}

// Customers use nine tenths of the memory, so most samples have no stranger. Half of them come after the flood.
func TestStrangersEvictNoCustomer(t *testing.T) {
	for name := range floods() {
		t.Run(name, func(t *testing.T) {
			s := newShop(t, 1000, 100_000)
			all := s.customers
			s.customers = all[:500]
			s.eachUses()
			s.flood(name)
			for i := 500; i < len(all); i++ {
				err := s.use(s.bucket("month", all[i], ""), int64(10+i%891))
				if name == "strict" && errors.Is(err, ErrNoRoom) {
					break
				}
				s.must(err)
				s.customers = all[:i+1]
			}
			if s.flood(name); s.lost() > 0 {
				t.Errorf("%d of %d customers lost their counts", s.lost(), len(s.customers))
			}
		})
	}
}

func TestAllEntriesOfACustomerOutlastAFlood(t *testing.T) {
	const clients = 100
	t.Run("previous windows", func(t *testing.T) {
		s := newShop(t, clients, 64<<10)
		s.eachUses()
		s.flood("years")
		s.now += 2 * day
		s.customers = s.customers[:clients/2]
		s.eachUses()
		s.flood("years")
		for i := range clients {
			a := s.bucket("month", fmt.Sprint("customer", i), "")
			if got := previousOf(s.Accounts.Bill(a.Slot, a.Key, s.now)).Used; got != int64(10+i) {
				t.Fatalf("customer %d has %d units in its previous window", i, got)
			}
		}
	})
	t.Run("replicas", func(t *testing.T) {
		s := newShop(t, clients, 64<<10)
		s.eachUses()
		for _, name := range s.customers {
			s.SetCopy(Slot([]byte(name)), true)
		}
		if s.flood("years"); s.lost() > 0 {
			t.Errorf("%d replicas were lost", s.lost())
		}
	})
}

// The client's slot has no copy. Its count returns after a reset, or after further units.
func TestFloodUndoesNeitherAResetNorASum(t *testing.T) {
	for _, test := range []struct {
		client, flood string
		reset         bool
		want          int64
	}{
		{"customer0", "penalties", true, 7},
		{"stranger", "days", true, 0},
		{"customer0", "years", false, 907},
	} {
		t.Run(fmt.Sprint(test), func(t *testing.T) {
			s := newShop(t, 1, 64<<10)
			a := s.bucket("month", test.client, "")
			returning := Record{Key: a.Key, Policy: true, Spec: a.Spec}
			limit.Count(a.Spec, &returning.Bucket, s.now, 900)
			s.Gaps.Set(a.Slot, []uint64{5}, s.now)
			defer s.Gaps.Set(a.Slot, nil, s.now)
			s.flood(test.flood)
			if test.reset {
				s.ResetPolicy(a, s.now)
			}
			s.must(s.use(a, test.want%100))
			s.now += 3600 * second
			s.flood(test.flood)
			if s.must(s.Accounts.Merge(a.Slot, 4, &returning, s.now)); s.used(a) != test.want {
				t.Errorf("%d units are used, want %d", s.used(a), test.want)
			}
		})
	}
}

func TestQuotasWithoutARecordAreNotCheap(t *testing.T) {
	for name, test := range map[string]struct {
		flood   string
		units   int64
		replica bool
	}{
		"a month on its last day":               {"days", 100, false},
		"a replica against short windows":       {"hours", 1, true},
		"a replica against much lighter quotas": {"days", 900, true},
	} {
		t.Run(name, func(t *testing.T) {
			s := newShop(t, 0, 64<<10)
			s.now += day/2 - minute
			var all []Ask
			for i := range 100 {
				all = append(all, s.bucket("month", fmt.Sprint("client", i), ""))
				s.must(s.use(all[i], test.units))
				s.SetCopy(all[i].Slot, test.replica)
			}
			s.flood(test.flood)
			for _, a := range all {
				if s.used(a) != test.units {
					t.Fatalf("%q was evicted", a.Key)
				}
			}
		})
	}
}

func TestCustomersAloneExceedTheMemory(t *testing.T) {
	s := newShop(t, 1000, 64<<10)
	for _, name := range s.customers[:100] {
		s.SetCopy(Slot([]byte(name)), true)
	}
	s.eachUses()
	got := s.Stats()
	if got.Copies > 0 || got.EvictedCustomers == 0 || got.EvictedCustomers+got.EvictedCopies != s.lost() {
		t.Errorf("%d counts were lost, and the replicas should go first: %+v", s.lost(), got)
	}
	for i := 0; s.use(s.bucket("login", fmt.Sprint(i), ""), 1) == nil && i < 100; i++ {
	}
	if err := s.use(s.bucket("year", "visitor", ""), 1); !errors.Is(err, ErrNoRoom) || s.Stats().EvictedCustomers != got.EvictedCustomers {
		t.Errorf("a visitor got %v, with %+v", err, s.Stats())
	}
}

// A journal can hold more keys than fit, because it omits evictions. The node reads it before it knows any record.
func TestCustomersOutlastAStartWithTooManyKeys(t *testing.T) {
	s := newShop(t, 100, 1<<20)
	s.eachUses()
	for i := range 3000 {
		floods()["years"](s, i)
	}
	started, known := newStore(t, maxMemory(64<<10)), new(policy.View)
	started.UsePolicies(func() *policy.View { return known })
	for slot := range uint16(Slots) {
		s.Records(slot, s.now, func(_ int64, records []Record) { started.Install(slot, records, s.now, 0) })
	}
	started.Sweep(s.now, Slots)
	known = s.view
	started.Schedules.Follow(known, s.now)
	started.Sweep(s.now, Slots)
	if s.Store = started; s.lost() > 0 || s.Stats().MemoryBytes > 64<<10 {
		t.Errorf("%d customers lost their counts: %+v", s.lost(), s.Stats())
	}
}

// ask returns the bucket that a policy has for a client, who has the same value as its address, team and query.
func (s *shop) ask(name, client string) Ask {
	rule, about := s.view.Get(name), &policy.Request{Client: []byte(client), Endpoint: []byte("/" + client)}
	for _, attr := range []string{"address", "team", "query.q"} {
		about.Attrs = append(about.Attrs, policy.RequestAttr{Name: []byte(attr), Value: about.Client})
	}
	return Ask{Slot: Slot(about.Client), Key: rule.Bucket(nil, about), Spec: rule.Spec}
}

func TestRankOfAQuotaWithoutARecord(t *testing.T) {
	const shared = "p WINDOW 1mo BUCKET b LIMIT 10; pro WINDOW 1mo BUCKET b TIER pro; own WINDOW 1mo BUCKET b CLIENT 192.0.2.1"
	for _, test := range []struct {
		policies, name, client string
		want                   rank
	}{
		{"p WINDOW 1mo TIER pro", "p", "acme", planRank},
		{"p WINDOW 1d TIER pro", "p", "a.b.c@example.com", planRank},
		{"p WINDOW 1mo CLIENT acme", "p", "acme", planRank},
		{"p WINDOW 1mo CLIENT 192.0.2.1", "p", "192.0.2.1", planRank},
		{"p WINDOW 1mo OVERAGE 5", "p", "acme", planRank},
		{"p WINDOW 1mo TIER pro PER team", "p", "acme", planDetailRank},
		{"p WINDOW 1mo TIER pro PER client,endpoint", "p", "acme", planDetailRank},
		{"p WINDOW 1mo CLIENT acme PER -", "p", "acme", planDetailRank},
		{shared, "pro", "acme", planRank},
		{shared, "own", "192.0.2.1", planRank},

		{shared, "p", "acme", strangerRank},
		{shared, "pro", "192.0.2.2", strangerRank},
		{"p WINDOW 1mo", "p", "acme", strangerRank},
		{"p WINDOW 1mo MODE shadow", "p", "acme", strangerRank},
		{"p WINDOW 1h TIER pro", "p", "acme", strangerRank},
		{"p WINDOW 1mo CLIENT 192.0.2.0/24", "p", "192.0.2.1", strangerRank},
		{"p WINDOW 1mo OVERAGE 5", "p", "192.0.2.1", strangerRank},
		{"p WINDOW 1mo TIER free", "p", "2001:db8::/64", strangerRank},
		{"p WINDOW 1mo TIER free", "p", "192.0.2.1:51234", strangerRank},
		{"p WINDOW 1mo TIER free", "p", "ip:2001:db8::1", strangerRank},
		{"p WINDOW 1mo TIER free", "p", "sha256:9f86d081884c-04d2", strangerRank},
		{"p WINDOW 1mo TIER free PER team,address PREFIX4 24", "p", "192.0.2.1", strangerRank},
		{"p WINDOW 1mo TIER free PER tier,endpoint", "p", "acme", strangerRank},
		{"p WINDOW 1mo TIER free PER query.q", "p", "acme", strangerRank},
	} {
		s := &shop{owner: newUncheckedOwner(t, test.policies)}
		a := s.ask(test.name, test.client)
		if got := s.Evictor.rankOf(bucketKind, a.Key, &a.Spec); got != test.want {
			t.Errorf("%s, bucket of %s in %s: rank %d, want %d", test.policies, test.client, test.name, got, test.want)
		}
	}
}

// Clients choose their names in the tier free, and so fill its rank.
func TestPlansLeaveRoomForOthers(t *testing.T) {
	s := newShop(t, 100, 64<<10)
	s.apply(shopPolicies + "; free SCOPE f WINDOW 1y LIMIT 1 TIER free")
	s.eachUses()
	paths := s.bucket("paths", s.customers[0], "/")
	s.must(s.use(paths, 1))
	for i := range 3000 {
		s.now += 1000
		s.must(s.use(s.ask("free", fmt.Sprint("visitor", i)), 1))
	}
	rate := s.ask("rate", "192.0.2.1")
	s.must(s.use(rate, 1))
	if s.lost() > 0 || s.used(paths) != 1 || s.used(rate) != 1 || s.Stats().EvictedCustomers > 0 {
		t.Errorf("%d customers lost their counts: %+v", s.lost(), s.Stats())
	}
}

// once charges a customer's month for the request with that ID.
func (s *shop) once(client string, id int) {
	req := limit.Request{Cost: 1, ID: uint64(id + 1), Once: true}
	_, err := s.DecideAll([]Ask{s.bucket("month", client, "")}, req, s.now, make([]limit.Decision, 1))
	s.must(err)
}

// The IDs take a fifth of the memory. Without them, the retries would be billed again.
func TestStrangersEvictNoRecentIDOfACustomer(t *testing.T) {
	const requests = 6
	for _, name := range []string{"with IDs", "days", "years", "hours", "one slot", "penalties", "keys"} {
		t.Run(name, func(t *testing.T) {
			s := newShop(t, 40, 100_000)
			for range 2 {
				for id := range requests {
					for _, client := range s.customers {
						s.once(client, id)
					}
					s.now += 20e9
				}
				s.flood(name)
			}
			for _, client := range s.customers {
				if used := s.used(s.bucket("month", client, "")); used != requests {
					t.Fatalf("%s is billed for %d units, want %d", client, used, requests)
				}
			}
			checkStore(t, s.Store)
		})
	}
}

// The IDs of 20 minutes exceed the share of the recent ones, and those of the last ten do not.
func TestOlderIDsLeaveTheRecentOnesTheirShare(t *testing.T) {
	const customers, older, recent = 10, 100, 20
	s := newShop(t, customers, 100_000)
	send := func(from, to int) {
		for id := from; id < to; id++ {
			for _, client := range s.customers {
				s.once(client, id)
			}
		}
	}
	send(0, older)
	s.now += 11 * 60e9
	send(older, older+recent)
	s.now += 9 * 60e9
	s.flood("days")
	send(older, older+recent)
	for _, client := range s.customers {
		if used := s.used(s.bucket("month", client, "")); used != older+recent {
			t.Fatalf("%s is billed for %d units, want %d", client, used, older+recent)
		}
	}
}

func TestIDsOfCustomersGiveWay(t *testing.T) {
	const memory = 100_000
	for name, c := range map[string]struct {
		customers int   // each has a count, and the first 40 have IDs
		requests  int   // of each of these
		age       int64 // of the IDs when the flood comes
		mostBytes int64 // that they may keep
	}{
		"old ones to strangers":       {40, 6, 3600e9, memory / 16},
		"too many to strangers":       {40, 50, 0, memory/16 + memory/4},
		"recent ones to other counts": {1000, 6, 0, memory / 8},
	} {
		t.Run(name, func(t *testing.T) {
			s := newShop(t, c.customers, memory)
			for id := range c.requests {
				for _, client := range s.customers[:40] {
					s.once(client, id)
				}
			}
			s.now += c.age
			s.eachUses()
			s.flood("days")
			if bytes, evicted := s.ids.bytes.Load(), s.Evictor.evictedCustomers.Load(); bytes > c.mostBytes || evicted > 0 {
				t.Errorf("the IDs take %d bytes, want at most %d; %d customers were evicted", bytes, c.mostBytes, evicted)
			}
			checkStore(t, s.Store)
		})
	}
}
