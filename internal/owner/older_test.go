package owner_test

import (
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/base/wire"
	"github.com/rlserver/rlserver/internal/owner"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/state"
	"github.com/rlserver/rlserver/tests/memcluster"
)

// A client cannot tell whether its node is the owner, sends records to the owner, or sends RESP commands.
func TestAllWaysToAnOwnerAgree(t *testing.T) {
	lines := []string{
		"RL.ALLOW KEY 5 1m COST 2", "RL.ALLOW KEY 5 1m ALGO leaky-bucket", "RL.ALLOW KEY 5 1m ALGO fixed-window",
		"RL.ALLOW KEY 5 1m PAUSE 3s", "RL.CHECK KEY COST 2", "RL.CHECK KEY COST 3",
		"RL.REFUND KEY 1", "RL.REFUND KEY 2 POLICY quota", "RL.REFUND KEY 1 POLICY rate",
		"RL.RESET KEY", "RL.RESET KEY POLICY rate", "RL.RESET KEY POLICY *", "DEL KEY",
		"RL.INSPECT KEY", "RL.INSPECT KEY POLICY rate", "RL.INSPECT KEY POLICY quota", "RL.USAGE KEY PREVIOUS", "RL.EXPLAIN KEY",
		"EXISTS KEY", "EXISTS KEY KEY other", "TYPE KEY", "GET KEY", "TTL KEY", "PTTL KEY", "PEXPIRETIME KEY",
		"OBJECT ENCODING KEY", "OBJECT IDLETIME KEY", "MEMORY USAGE KEY",
	}
	ways := []struct {
		name string
		node int
		*memcluster.Cluster
	}{{name: "the owner", node: 1}, {name: "records"}, {name: "RESP commands"}}
	commands := map[string]int{}
	for i := range ways {
		way := &ways[i]
		way.Cluster = memcluster.NewPair(t, policy.OnErrorError)
		way.Older = way.name == "RESP commands"
		way.BeforeExecute = func(request []byte) []byte {
			if owner.IsCommand(request) {
				commands[way.name]++
			}
			return request
		}
		way.Nodes[0].MustSend("RL.POLICY.SET rate LIMIT 4 WINDOW 1m PENALTY 10s",
			"RL.POLICY.SET quota LIMIT 50 WINDOW 1d ALGO fixed-window SCOPE quota")
	}
	source := regexp.MustCompile(` [01]\]$`) // of RL.CHECK
	key, random := memcluster.KeyOn(1, "k"), rand.New(rand.NewPCG(1, 2))
	for step := range 3000 {
		line := strings.ReplaceAll(lines[random.IntN(len(lines))], "KEY", key)
		var want string
		for i, way := range ways {
			way.Advance(int64(1500 * time.Millisecond)) // ends cached denials
			got := way.Nodes[way.node].Send(line)
			if strings.HasPrefix(line, "RL.CHECK") {
				got = source.ReplaceAllString(got, "")
			}
			if i == 0 {
				want = got
			} else if got != want {
				t.Fatalf("step %d, %s through %s:\n got %s\nwant %s", step, line, way.name, got, want)
			}
		}
	}
	if len(commands) != 1 || commands["RESP commands"] == 0 {
		t.Errorf("RESP commands that have crossed the bus: %v", commands)
	}
}

// A node before 0.7.0 also forwards the generic commands of Redis as they are.
func TestOwnerExecutesTheCommandsOfOlderNodes(t *testing.T) {
	pair, key := memcluster.NewPair(t, policy.OnErrorError), memcluster.KeyOn(1, "k")
	pair.Expect(1, "RL.ALLOW "+key+" 5 1m", "[1 ")
	for line, want := range map[string]string{
		"TTL": ":12\r\n", "exists": ":1\r\n", "TYPE": "+ratelimit\r\n", "OBJECT ENCODING": "$12\r\ntoken-bucket\r\n",
	} {
		words := strings.Fields(line + " " + key)
		request := binary.AppendUvarint([]byte("\x03\x02\x04read"), uint64(state.Slot([]byte(key))))
		request = append(request, 0, 0, byte(len(words)))
		for _, word := range words {
			request = wire.AppendBytes(request, word)
		}
		if reply, err := pair.Nodes[1].Dispatcher.Answering(false, 1, pair.Now()).Answer(nil, request); string(reply) != want {
			t.Errorf("%s: %q, %v", line, reply, err)
		}
		if _, err := pair.Nodes[0].Dispatcher.Answering(false, 1, pair.Now()).Answer(nil, request); !errors.Is(err, owner.ErrNotOwner) {
			t.Errorf("%s on another node: %v", line, err)
		}
	}
}
