package envoy

import (
	"context"
	"fmt"
	"io"
	"math"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// padded returns a request for ada that is a little shorter than size bytes.
func padded(size int) string { return requestOf("user=ada", "path="+strings.Repeat("x", size-200)) }

func TestVisitorsCauseNoError(t *testing.T) {
	withUnits := func(units uint64) string {
		return strings.Replace(ada, "}]}", fmt.Sprintf(`}], "hitsAddend": %d}`, units), 1)
	}
	var others []string
	for i := range 100 {
		others = append(others, fmt.Sprint("user=", i))
	}
	denied := map[string]string{
		"two long paths":   requestOf("user=ada", "user="+strings.Repeat("a", 33_000), "user="+strings.Repeat("b", 33_000)),
		"4 MiB":            padded(maxMessage),
		"empty values":     requestOf("user=", "=", "user=ada"),
		"many braces":      requestOf("user=ada", "user="+strings.Repeat("{", 2*maxParts)),
		"many entries":     requestOf("user=ada", strings.Repeat("a=b,", 100)+"a=b"),
		"many descriptors": requestOf(append(others, "user=ada")...),
		"huge hits_addend": withUnits(math.MaxUint64),
	}
	for _, domain := range []string{
		shop,
		shop + "charge: allowed",
		strings.Replace(shop, "5}", "5, algo: sliding-log}", 1) + "charge: allowed",
	} {
		forTransports(t, domain, func(t *testing.T, n *testNode, ask askFunc) {
			ask(t.Context(), t, n, withUnits(5))
			for name, request := range denied {
				if r := ask(t.Context(), t, n, request); r.status != http.StatusTooManyRequests || len(r.GetStatuses()) == 0 {
					t.Errorf("%s: got %d, %v; want 429 with statuses", name, r.status, r.err)
				}
			}
		})
	}
}

func TestJSONValuesNeedNotBeUTF8(t *testing.T) {
	n := newTestNode(t, shop)
	for i, value := range []string{"m\xfcller", `m\ud800ller`} {
		if r := askJSON(t.Context(), t, n, strings.Replace(ada, "ada", value, 1)); r.remaining() != 4-i {
			t.Errorf("%q: %+v, want %d remaining", value, r, 4-i)
		}
	}
}

func TestJSONAsSaved(t *testing.T) {
	for form, text := range servertest.SavedForms(ada) {
		if r := askJSON(t.Context(), t, newTestNode(t, shop), text); r.remaining() != 4 {
			t.Errorf("%s: %+v", form, r)
		}
	}
}

func TestManyDescriptorsAreChargedTogether(t *testing.T) {
	var users []string
	for i := range 40 {
		users = append(users, fmt.Sprint("user=", i))
	}
	forTransports(t, shop+"charge: allowed", func(t *testing.T, n *testNode, ask askFunc) {
		ask(t.Context(), t, n, requestOf(slices.Repeat(users[39:], 4)...))
		for _, want := range []int{200, 429, 429} {
			if r := ask(t.Context(), t, n, requestOf(users...)); r.status != want {
				t.Errorf("got %d, %v; want %d", r.status, r.err, want)
			}
		}
		if r := ask(t.Context(), t, n, requestOf(users[0])); r.remaining() != 3 {
			t.Errorf("%+v, want 3 remaining", r)
		}
	})
}

func TestExcessiveRequestsAreDenied(t *testing.T) {
	forTransports(t, shop, func(t *testing.T, n *testNode, ask askFunc) {
		for _, request := range []string{
			requestOf(slices.Repeat([]string{"user=ada"}, maxDescriptors+1)...),
			requestOf("user=ada", strings.Repeat("a=b,", maxParts)+"a=b"),
		} {
			if r := ask(t.Context(), t, n, request); r.status != http.StatusTooManyRequests || r.GetStatuses() != nil {
				t.Errorf("got %d, %v; want 429 without statuses", r.status, r.err)
			}
		}
		if r := ask(t.Context(), t, n, ada); r.remaining() != 4 {
			t.Errorf("%+v, want 4 remaining", r)
		}
	})
}

func TestBodyOfUnknownSize(t *testing.T) {
	n := newTestNode(t, shop)
	for size, want := range map[int]int{1000: 200, smallMessage: 200, smallMessage + 1: 200, maxMessage: 200, maxMessage + 1: 413} {
		body := strings.NewReader(strings.Repeat(" ", size-len(ada)) + ada)
		if status, _, err := n.JSON(t.Context(), onlyKey(""), body, -1); status != want {
			t.Errorf("%d bytes: got %d, %v; want %d", size, status, err, want)
		}
	}
}

// stall begins count requests of 4 MiB, which stop after sent bytes. They fail when the returned
// function is called.
func stall(t *testing.T, n *testNode, count, sent int) (end func()) {
	t.Helper()
	rest, sender := io.Pipe()
	start := strings.Repeat(" ", sent)
	for range count {
		go func() {
			_, _, _ = n.JSON(t.Context(), onlyKey(""), io.MultiReader(strings.NewReader(start), rest), maxMessage)
		}()
	}
	synctest.Wait()
	return func() { sender.Close() }
}

func TestLargeRequestsShareBoundedRoom(t *testing.T) {
	forTransports(t, strings.Replace(shop, "5}", "50}", 1), func(t *testing.T, n *testNode, ask askFunc) {
		expect := func(size, status int, wait time.Duration) {
			t.Helper()
			ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
			defer cancel()
			start := time.Now()
			if r := ask(ctx, t, n, padded(size)); r.status != status || time.Since(start) != wait {
				t.Errorf("%d bytes: got %d, %v after %v; want %d after %v", size, r.status, r.err, time.Since(start), status, wait)
			}
		}
		const large = 1<<20 + 1000
		defer stall(t, n, 100, 10)()
		expect(large, 200, 0) // an announcement holds no place

		end := stall(t, n, 8, smallMessage+1)
		expect(large, 429, 50*time.Millisecond)
		time.AfterFunc(10*time.Millisecond, end)
		expect(large, 200, 10*time.Millisecond)
		synctest.Wait() // the other stalled requests give their places back

		defer stall(t, n, 8+maxWaiting, smallMessage+1)()
		expect(large, 429, 0)
		for _, size := range []int{1000, 100_000, 1 << 20} {
			expect(size, 200, 0)
		}
	})
}
