package commands_test

import (
	"fmt"
	"hash/maphash"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/state"
)

// BenchmarkDecisions measures decisions over 1,000,000 keys or clients, from request bytes to reply
// bytes but without a socket. One operation is one decision. In a command, # is a digit of the key, and _ a space.
func BenchmarkDecisions(b *testing.B) {
	const check = "RL.CHECK key:%012d ENDPOINT /api/v1/auth/login"
	everybody := "RL.POLICY.SET everybody LIMIT 100 WINDOW 1d"
	twoLimits := []string{everybody, "RL.POLICY.SET orders LIMIT 100000 WINDOW 1d ENDPOINT /api/v1/orders/* PER address"}
	for _, row := range []struct {
		name, command string
		policies      []string
	}{
		{"allow", "RL.ALLOW key:%012d 100 1d", nil},
		{"changing limits", "RL.ALLOW key:%012d 1## 1d", nil},
		{"visitor", "RL.CHECK key:%012d ADDRESS 10.1##.1##.1## URI GET_/api/v1/orders/######?page=2", twoLimits},
		{"escapes", "RL.CHECK key:%012d ADDRESS 10.1##.1##.1## URI GET_/API/v1/%%4Frders/caf%%C3%%A9%%20######?page=2", twoLimits},
		{"check", check, []string{everybody}},
		{"three scopes", check, []string{
			everybody, "RL.POLICY.SET logins LIMIT 100 WINDOW 1d ENDPOINT /api/v1/auth/login SCOPE logins",
			"RL.POLICY.SET all LIMIT 1000000000000 WINDOW 1d PER - SCOPE all",
		}},
	} {
		for _, depth := range []int{1, 16} {
			b.Run(fmt.Sprintf("%s/pipeline=%d", row.name, depth), func(b *testing.B) {
				benchDecisions(b, row.command, row.policies, depth)
			})
		}
	}
}

func benchDecisions(b *testing.B, command string, policies []string, depth int) {
	b.Helper()
	const keys = 1_000_000
	w := newTestNode(b)
	seed := maphash.MakeSeed()
	var err error
	if w.store, err = state.New(state.Config{Hash: func(key []byte) uint64 { return maphash.Bytes(seed, key) }, Rand: rand.Uint64}); err != nil {
		b.Fatal(err)
	}
	w.serve(b, w.config())
	w.mustSet(b, policies...)
	random, replies := rand.New(rand.NewPCG(3, 4)), []byte(nil)
	send := func(batch []byte, n int) {
		replies = w.pipeline(batch, replies[:0])
		w.now += int64(n)
	}
	frame := func(batch []byte, key int) []byte {
		text := fmt.Sprintf(command, key)
		for _, digit := range strings.Repeat(fmt.Sprintf("%02d%04d", key%100, key/100), 2) {
			text = strings.Replace(text, "#", string(digit), 1)
		}
		words := strings.Fields(text)
		batch = fmt.Appendf(batch, "*%d\r\n", len(words))
		for _, word := range words {
			batch = fmt.Appendf(batch, "$%d\r\n%s\r\n", len(word), strings.ReplaceAll(word, "_", " "))
		}
		return batch
	}
	for key := range keys {
		send(frame(nil, key), 1)
	}
	w.store.Sweep(w.now, state.Slots)
	// Encode the batches of requests before the timer starts, so that only the server is timed.
	made := make([][]byte, 4096)
	for i := range made {
		for range depth {
			made[i] = frame(made[i], random.IntN(keys))
		}
	}
	b.ReportAllocs()
	b.ResetTimer()
	for i := 0; i < b.N; i += depth {
		send(made[i/depth%len(made)], depth)
	}
}
