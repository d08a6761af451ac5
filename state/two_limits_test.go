package state

import (
	"fmt"
	"testing"
	"time"

	"github.com/rlserver/rlserver/limit"
)

func TestKeyWithTwoLimits(t *testing.T) {
	const start = int64(1000 * time.Hour)
	specs := map[byte]limit.Spec{
		'a': {Limit: 100, Burst: 100, Window: int64(time.Hour)},
		'b': {Limit: 50, Burst: 50, Window: int64(time.Hour)},
		'c': {Limit: 50, Burst: 50, Window: int64(time.Hour), Algorithm: limit.SlidingLog},
		'x': {Limit: 1, Burst: 1, Window: int64(time.Hour)}, // it is denied after any other
	}
	// Each letter is a request a second after the last. A dot is a minute without any.
	for story, want := range map[string]bool{
		"aaaa": false, "aabbbb": false, "aabbcc": false, "aaxxxx": false, "aabb.aaa": false, "abab.b": false, "abab.abab": true,
		"aba": true, "abca": true, "aaxax": true, "acac": true,
	} {
		for _, req := range []limit.Request{{Cost: 1}, {Cost: 1, ID: 1}, {Cost: 1, Peek: true}} {
			s, now := newStore(t), start
			for i := range len(story) {
				if now += int64(time.Second); story[i] == '.' {
					now += limitMemory
					continue
				}
				asked := limit.Request{Cost: 1}
				if story[i] != 'a' {
					asked = req
					asked.ID *= uint64(i + 1)
				}
				if _, err := s.Decide([]byte("ip"), specs[story[i]], asked, now); err != nil {
					t.Fatal(err)
				}
			}
			key, both, found := s.KeyWithTwoLimits(now)
			described := key == "ip" && both[0] != both[1]
			if found != (want && !req.Peek) || found != described {
				t.Errorf("%s with %+v: got %t, %q, %v", story, req, found, key, both)
			}
		}
	}

	// A change for all keys at once is no find, and does not keep one from being noticed afterwards.
	s := newStore(t)
	for round, name := range []byte("abbaba") {
		now := start + int64(round/3)*2*limitMemory
		for i := range 20 * watchedKeys {
			if _, err := s.Decide(fmt.Append(nil, i), specs[name], limit.Request{Cost: 1}, now); err != nil {
				t.Fatal(err)
			}
		}
		if _, _, found := s.KeyWithTwoLimits(now); found != (round >= 4) {
			t.Errorf("round %d: got %t", round, found)
		}
	}
}
