package cluster

import (
	"fmt"
	"testing"
	"time"

	"github.com/rlserver/rlserver/cluster/bus"
	"github.com/rlserver/rlserver/report/activity"
)

func TestGatewayReports(t *testing.T) {
	var g gatewayReports
	var hello bus.Hello
	hello.Node, hello.Name = "id", "g1"
	now := time.Unix(100, 0)
	data, err := activity.Report{Nodes: []string{"g1"}}.Encode(maxGatewayReport)
	if err != nil {
		t.Fatal(err)
	}
	expect := func(when string, oldest time.Time, want string) {
		t.Helper()
		r := activity.Merge(g.since(oldest)...)
		if got := fmt.Sprint(r.Nodes, r.Missing); got != want {
			t.Errorf("%s: the included and the missing gateways are %s, want %s", when, got, want)
		}
	}
	g.store("id", data, now)
	expect("without a subscription", now, "[] []")
	endFirst := g.subscribe(hello)
	expect("without a report", now, "[] [g1]")
	endSecond := g.subscribe(hello)
	endFirst()
	g.store("id", data, now)
	g.store("id", make([]byte, maxGatewayReport+1), now)
	expect("with a report", now, "[g1] []")
	expect("with an old report", now.Add(time.Second), "[] [g1]")
	endSecond()
	expect("after the subscription", now, "[] []")
}
