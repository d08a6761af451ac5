package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
)

// generatorArg makes this program the generator of a load with a fixed rate. That is a process of its own,
// so that neither other goroutines nor the garbage collector delay it.
const generatorArg = "--generator"

// order is the generator's standard input. The load ends when that is closed.
type order struct {
	Addrs         []string // the connections are spread over them
	Rate          int      // requests or pipelines per second
	Pipeline      int      // commands that are sent together, and count as one request; 0 means 1
	GRPC          bool     // send Envoy's calls, and not Command
	Front         front    // if set, send its HTTP requests in place of either
	Command, Want []string // as in row
	MayDeny       bool     // a denial is counted, and is no error
	Keys          []int

	ThreeDescriptors bool // in each of Envoy's calls, and not one
}

// latency is the generator's result, in seconds.
type latency struct {
	Requests, Denied int
	P50, P99, P999   float64
}

func latencyOf(all []float64) latency {
	all = known(all)
	if len(all) == 0 {
		return latency{}
	}
	at := func(perMille int) float64 { return all[len(all)*perMille/1000] }
	return latency{Requests: len(all), P50: at(500), P99: at(990), P999: at(999)}
}

// generate is the generator. It writes an empty result when the load begins, and the true one at its end.
func generate(ctx context.Context, stdout io.Writer) error {
	var o order
	if err := json.NewDecoder(os.Stdin).Decode(&o); err != nil {
		return err
	}
	s, err := openSockets(ctx, o)
	if err != nil {
		return err
	}
	results := json.NewEncoder(stdout)
	if err := results.Encode(latency{}); err != nil {
		return err
	}
	all, err := sendOnSchedule(s, o.Rate)
	if err != nil {
		return err
	}
	result := latencyOf(all)
	result.Denied = s.denied
	return results.Encode(result)
}

// during runs a generator for as long as work takes.
func (o order) during(ctx context.Context, work func() error) (l latency, err error) {
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	cmd := command(ctx, "/proc/self/exe", generatorArg)
	cmd.Env = append(os.Environ(), "GOMAXPROCS=1", "GOGC=off")
	cmd.Stderr = os.Stderr
	in, err := cmd.StdinPipe()
	if err != nil {
		return l, err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return l, err
	}
	if err := cmd.Start(); err != nil {
		return l, err
	}
	results := json.NewDecoder(out)
	if err = errors.Join(json.NewEncoder(in).Encode(o), results.Decode(&l)); err == nil {
		err = work()
	}
	err = errors.Join(err, in.Close(), results.Decode(&l))
	if failure := cmd.Wait(); failure != nil {
		return l, fmt.Errorf("the generator: %w", failure)
	}
	return l, err
}
