package commands_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/resp"
)

// A pipeline finds the buckets of its clients and addresses in advance, and must charge the same ones.
func TestPipelinedChecksChargeTheSameBuckets(t *testing.T) {
	options := []string{
		"ADDRESS 10.0.0.1", "address 10.0.0.2", "ADDRESS 10.0.0.1:80", "ADDRESS 2001:db8::1", "ADDRESS 2001:db8::2",
		"ATTR address 10.0.0.2", "TIER ADDRESS ADDRESS 10.0.0.3", "",
	}
	var frames []string
	for i := range 400 {
		words := strings.Fields(fmt.Sprintf("RL.CHECK c%d %s", i%7, options[i*i/3%len(options)]))
		frame := fmt.Sprintf("*%d\r\n", len(words))
		for _, word := range words {
			frame += fmt.Sprintf("$%d\r\n%s\r\n", len(word), word)
		}
		frames = append(frames, frame)
	}
	replies := func(batches ...string) (all string) {
		w := newTestNode(t)
		w.mustSet(t, "RL.POLICY.SET all LIMIT 100 WINDOW 1d", "RL.POLICY.SET from LIMIT 50 WINDOW 1d PER address")
		for _, batch := range batches {
			all += string(w.pipeline([]byte(batch), nil))
		}
		return all
	}
	got, want := replies(strings.Join(frames, "")), replies(frames...)
	if got != want || !strings.Contains(want, "*10\r\n:0\r\n") {
		t.Errorf("got\n%q, want the same with denials:\n%q", got, want)
	}
}

// pipeline sends encoded commands, and appends their replies to replies.
func (w *testNode) pipeline(batch, replies []byte) []byte {
	s := w.session
	for len(batch) > 0 {
		copied := copy(s.Buffer(), batch)
		s.Received(copied)
		batch = batch[copied:]
		for status := resp.StatusFlush; status == resp.StatusFlush && s.Incomplete(); {
			status = s.Process(w.now)
			replies = append(replies, s.Output()...)
			s.Sent(len(s.Output()))
		}
	}
	return replies
}
