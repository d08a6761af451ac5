package main

import (
	"bufio"
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestDistinctKeysAreSentOnce(t *testing.T) {
	const n = 3001 // the last pipeline is incomplete
	got, want := map[string]int{}, map[string]int{}
	p := serve(t, func(words []string) string {
		got[strings.Join(words, " ")]++
		return ":1\r\n"
	})
	l := load{source: distinctKeys([]string{"INCRBY", anyKey, "1"}), pipeline: 16, requests: n}
	if sent, err := l.run(t.Context(), []*process{p}, []string{":"}); sent != n || err != nil {
		t.Fatalf("got %d, %v", sent, err)
	}
	for i := range n {
		want[fmt.Sprintf("INCRBY key:%012d 1", i)] = 1
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}

func TestRandomKeysCoverAllKeys(t *testing.T) {
	next, seen := randomKeys([]string{anyKey}, 100), map[string]bool{}
	for range 10_000 {
		seen[string(next(nil, 0))] = true
	}
	if len(seen) != 100 {
		t.Errorf("got %d of 100 keys", len(seen))
	}
}

func TestOnlyAllowedRequestsCount(t *testing.T) {
	for _, tt := range []struct {
		row   row
		reply string
		ok    bool
	}{
		{allow("60"), "*5 :1 :100 :99 :0 :600", true},
		{allow("60"), "*5 :0 :100 :0 :600 :60000", false},
		{allow("60"), "-LOADING", false},
		{increx("60"), "*2 :100 :1", true},
		{increx("60"), "*2 :100 :0", false},
		{incr(redis), "-ERR", false},
	} {
		p := serve(t, func([]string) string { return strings.ReplaceAll(tt.reply+" ", " ", "\r\n") })
		l := load{source: distinctKeys(tt.row.command), pipeline: 4, requests: 20}
		if _, err := l.run(t.Context(), []*process{p}, tt.row.want); (err == nil) != tt.ok {
			t.Errorf("%s, reply %s: got %v", tt.row.name(), tt.reply, err)
		}
	}
}

func TestLoadStopsWithItsContext(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	p := serve(t, func([]string) string {
		cancel()
		return ""
	})
	l := load{source: distinctKeys([]string{"INCR", anyKey}), pipeline: 1, requests: 10}
	if _, err := l.run(ctx, []*process{p}, []string{":"}); err == nil {
		t.Error("the load succeeded although it was canceled")
	}
}

func TestPairsEndTheirReservations(t *testing.T) {
	const pipeline = 3
	next := pairs([]string{"RL.ALLOW", anyKey}, pipeline, 1000)
	var sent []string
	for range 4 * pipeline {
		next(nil, 0) // another connection must not disturb this one
		request, err := readReply(bufio.NewReader(strings.NewReader(string(next(nil, 1)))))
		if err != nil {
			t.Fatal(err)
		}
		var text string
		for _, word := range request.elems {
			text += word.text + " "
		}
		sent = append(sent, text)
	}
	for _, i := range []int{0, 1, 2, 6, 7, 8} {
		if want := strings.Replace(sent[i], "COST 3", "COST 1", 1) + "END "; sent[i+pipeline] != want {
			t.Errorf("%q is followed by %q", sent[i], sent[i+pipeline])
		}
	}
}
