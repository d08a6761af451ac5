package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
)

const onePolicy = "one policy"

// extraPolicies describes the policies that a row has besides "all". The zero value adds none.
type extraPolicies struct {
	patterns  bool // the values are the patterns, not the ranges
	unmatched bool // the values are others of that kind, which match no request
	format    func(values []string) string
}

func conditionRows() []row {
	with := func(label string, extra extraPolicies) row {
		r := check()
		r.label = label
		r.extra = extra
		return r
	}
	return []row{
		with(onePolicy, extraPolicies{}),
		with("100,000 ranges in one policy", extraPolicies{format: oneList}),
		with("100,000 policies with a range", extraPolicies{format: onePolicyEach}),
		with("10,000 patterns in one policy", extraPolicies{format: oneList, patterns: true}),
		with("10,000 policies with a pattern", extraPolicies{format: onePolicyEach, patterns: true}),
		with("100,000 blocked ranges, none matches", extraPolicies{format: oneBlock, unmatched: true}),
		with("10,000 blocked patterns, none matches", extraPolicies{format: oneBlock, patterns: true, unmatched: true}),
	}
}

func oneBlock(values []string) string {
	return strings.Replace(oneList(values), "limit: 100, window: 1d", "limit: 0, scope: blocks", 1)
}

func oneList(values []string) string {
	return `  - {name: in, limit: 100, window: 1d, attr: {address: ["` + strings.Join(values, `", "`) + "\"]}}\n"
}

func onePolicyEach(values []string) string {
	var text strings.Builder
	for i, value := range values {
		fmt.Fprintf(&text, "  - {name: in%d, limit: 100, window: 1d, attr: {address: %q}}\n", i, value)
	}
	return text.String()
}

// conditions measures what RL.CHECK spends on matching addresses. All rows get the same requests.
// A client keeps its address, and all limits share a scope, so each client has one bucket.
//
// On two cores of an AMD EPYC, 100,000 ranges or 10,000 patterns made a check take 1.00 to 1.17 times the CPU time
// without pipelines, and 1.15 to 1.97 times in pipelines of 16.
func (b *bench) conditions(ctx context.Context, rows []row) (string, error) {
	list := newBlocklist(100_000, 10_000)
	addresses := list.addresses(b.keys)
	request := func(b []byte, client int) []byte {
		// The offset gives all keys the length of anyKey.
		key := "key:" + strconv.Itoa(100_000_000_000+client)
		return appendCommand(b, []string{"RL.CHECK", key, "ATTR", "address", addresses[client]})
	}
	var targets []*target
	for _, r := range rows {
		t, err := b.startWithPolicies(ctx, r, list)
		if err == nil {
			err = b.fillAndVerify(ctx, t, request)
		}
		if err != nil {
			return "", fmt.Errorf("%s: %w", r.name(), err)
		}
		t.want = wantPolicy("")
		t.load = b.turn(func(to []byte, _ int) []byte { return request(to, rand.IntN(b.keys)) })
		targets = append(targets, t)
	}
	if err := wait(ctx, 2*tailTime); err != nil { // as in startFilled
		return "", err
	}
	text := b.keysLine("existing")
	for _, pipeline := range b.pipelinesOr(1, 16) {
		for _, t := range targets {
			t.load.pipeline = pipeline
		}
		if err := b.alternate(ctx, targets, takeTurn); err != nil {
			return "", err
		}
		text += results(pipelineTitle(pipeline), targets, over(targets, rlserver, onePolicy))
	}
	return text, nil
}

// startWithPolicies starts a server for r, and applies a file with its extra policies.
func (b *bench) startWithPolicies(ctx context.Context, r row, list blocklist) (*target, error) {
	t, err := b.startRow(ctx, r)
	if err != nil || r.extra.format == nil {
		return t, err
	}
	if r.extra.unmatched {
		list = list.others()
	}
	values := list.rangeTexts()
	if r.extra.patterns {
		values = list.patternTexts()
	}
	file := filepath.Join(b.dir, "policies.yaml")
	if err := os.WriteFile(file, []byte("policies:\n"+r.extra.format(values)), 0o600); err != nil {
		return nil, err
	}
	_, err = output(ctx, "", b.programs[rlserver], "policies", "apply", "--keep",
		"--timeout", "2m", "--url", t.servers[0].adminURL, file)
	return t, err
}

// fillAndVerify sends each client's request once. It fails unless the extra policies decide for
// exactly the intended half of the clients.
func (b *bench) fillAndVerify(ctx context.Context, t *target, request func(b []byte, client int) []byte) error {
	b.logf("creating the keys of %s", t.name())
	for first := range 2 {
		want := wantPolicy("all\r")
		if t.extra.format != nil && !t.extra.unmatched && t.extra.patterns == inPattern(first) {
			want = wantPolicy("in")
		}
		l := load{source: everySecond(first, request), pipeline: usualPipeline, requests: (b.keys + 1 - first) / 2}
		if _, err := l.run(ctx, t.servers, want); err != nil {
			return err
		}
	}
	return nil
}

// everySecond returns a source that sends the requests of the clients first, first+2, and so on.
func everySecond(first int, request func(b []byte, client int) []byte) source {
	var sent atomic.Int64
	return func(b []byte, _ int) []byte { return request(b, first+2*int(sent.Add(1)-1)) }
}
