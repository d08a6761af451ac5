package decide_test

import (
	"testing"

	"github.com/rlserver/rlserver/tests/memcluster"
)

func TestFlushIsRefusedWhileASlotHasNoCopy(t *testing.T) {
	const awaited = 77
	lacking := true
	c := memcluster.New(t, memcluster.Options{Members: 1, Configure: func(_ int, cfg *memcluster.Config) {
		cfg.LacksCopy = func(slot uint16) bool { return lacking && slot == awaited }
	}})
	c.Nodes[0].MustSend("RL.ALLOW key 1 30d")
	c.Expect(0, "FLUSHALL", "(error) TRYAGAIN slot 77 ")
	c.Expect(0, "EXISTS key", "1")

	lacking = false
	c.Expect(0, "FLUSHALL", "OK")
	c.Expect(0, "EXISTS key", "0")
}
