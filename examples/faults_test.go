package examples_test

import (
	"context"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// responseTime is how long a recipe application may take to respond while rlserver does not answer:
// its timeout of 200 ms, plus slack for a busy machine.
const responseTime = 3 * time.Second

// TestRecipesChargeOnce delays or drops rlserver's reply for the user ada. Each recipe must allow
// her request in time, send it only once, and not use her late reply for the user bob.
func TestRecipesChargeOnce(t *testing.T) {
	servertest.Long(t)
	t.Parallel()
	for _, r := range recipes() {
		for _, fault := range []servertest.Fault{servertest.Delay, servertest.Drop} {
			t.Run(r.name+"/"+string(fault), func(t *testing.T) {
				t.Parallel()
				limiter := startServer(t)
				redis(t, limiter.addr, "RL.POLICY.SET", "all", "LIMIT", "10000", "WINDOW", "300d")
				redis(t, limiter.addr, "RL.CHECK", "ada", "COST", "9000")
				addCustomers(t, limiter.addr)
				word := "ada"
				if r.sendsKey {
					word = "ada-secret"
				}
				proxy, err := servertest.NewProxy(fault, word, limiter.addr)
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(proxy.Close)
				items := "http://" + r.start(t, proxy.Addrs[0]) + "/items"
				decidesForBob := func() bool {
					_, h := sendRequest(t, http.MethodGet, items, "X-Api-Key", "bob-secret")
					remaining, err := strconv.Atoi(h.Get("X-RateLimit-Remaining"))
					if err == nil && remaining <= 1000 {
						t.Error("bob got the reply for ada")
					}
					return err == nil
				}
				eventually(t, "a decision", decidesForBob)

				// Repeat ada's request until the proxy sees a command for her. On a busy machine,
				// the application may time out before it sends the command.
				requests := 0
				eventually(t, "a command for ada", func() bool {
					requests++
					passesInTime(t, items, "ada-secret")
					return proxy.Sent() > 0
				})
				proxy.Heal()
				eventually(t, "a decision after the fault", decidesForBob)
				charges := proxy.Sent()
				if r.packaged {
					used, err := strconv.Atoi(strings.Fields(redis(t, limiter.addr, "RL.USAGE", "ada"))[5])
					noError(t, err)
					charges = used - 9000
				}
				if charges > requests {
					t.Errorf("%d charges for %d requests", charges, requests)
				}
			})
		}
	}
}

func passesInTime(t *testing.T, url, key string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), responseTime)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("X-Api-Key", key)
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Error(err)
		return
	}
	_ = response.Body.Close()
	if response.StatusCode != http.StatusOK {
		t.Errorf("status %d, want 200", response.StatusCode)
	}
}
