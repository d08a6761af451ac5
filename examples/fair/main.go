// Command fair shows whom a ceiling of 1,000 requests per second denies, without and with FAIR. One noisy client
// sends 2,400 requests per second, and 50 quiet ones send two each. The program runs its own server.
//
//	go run ./fair
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"time"

	"github.com/rlserver/rlserver"
	"github.com/rlserver/rlserver/policy"
)

const (
	tick         = 10 * time.Millisecond
	perTick      = 25 // requests, of which one is quiet
	quietClients = 50
)

func main() {
	length := flag.Duration("time", 10*time.Second, "how long to send requests to each ceiling")
	flag.Parse()
	if err := run(context.Background(), os.Stdout, int(*length/tick)); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(ctx context.Context, out io.Writer, ticks int) (err error) {
	server, err := rlserver.Start(ctx, rlserver.Options{})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, server.Close()) }()

	for _, ceiling := range []policy.Policy{{Tier: "without FAIR"}, {Tier: "with FAIR", Fair: []string{"client"}}} {
		ceiling.Name = ceiling.Tier
		ceiling.Limit, ceiling.Window = 1000, int64(time.Second)
		ceiling.Per = []string{} // one bucket for all clients
		if _, err := server.SetPolicy(ctx, ceiling); err != nil {
			return err
		}
		quiet, noisy, err := send(ctx, server, ceiling.Tier, ticks)
		if err != nil {
			return err
		}
		if _, err := fmt.Fprintf(out, "%-12s  quiet clients: %s  noisy client: %s\n", ceiling.Name, quiet, noisy); err != nil {
			return err
		}
	}
	return nil
}

// send sends the requests of one tier, and counts the denials.
func send(ctx context.Context, server *rlserver.Server, tier string, ticks int) (quiet, noisy count, err error) {
	ticker := time.NewTicker(tick)
	defer ticker.Stop()
	for n := range ticks {
		<-ticker.C
		quietTurn := rand.N(perTick)
		for turn := range perTick {
			client, counted := "noisy", &noisy
			if turn == quietTurn {
				client, counted = fmt.Sprint("quiet-", n%quietClients), &quiet
			}
			decision, err := server.Check(ctx, rlserver.Request{Client: client, Tier: tier})
			if err != nil {
				return quiet, noisy, err
			}
			counted.add(decision.Allowed)
		}
	}
	return quiet, noisy, nil
}

type count struct{ sent, denied int }

func (c *count) add(allowed bool) {
	c.sent++
	if !allowed {
		c.denied++
	}
}

// String implements fmt.Stringer.
func (c count) String() string { return fmt.Sprintf("%3d of %d denied", c.denied, c.sent) }
