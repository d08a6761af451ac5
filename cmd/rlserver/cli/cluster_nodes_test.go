package cli

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

func TestRemoveWarnsFirst(t *testing.T) {
	const voter, running, dead = `{"votes": true, "alive": true}`, `{"name": "n1", "votes": true, "alive": true}`, `{"name": "n1", "votes": true}`
	for _, test := range []struct {
		nodes       []string // besides two running voters
		warns, asks bool
	}{
		{[]string{running}, true, true},
		{[]string{running, `{"alive": true, "role": "gateway"}`}, true, true},
		{[]string{running, `{"role": "nonvoter"}`}, true, true},
		{[]string{running, `{"alive": true, "role": "nonvoter"}`}, false, false},
		{[]string{running, voter}, false, false},
		{[]string{dead}, true, false},
		{[]string{`{"name": "n1", "alive": true}`}, false, false},
	} {
		servertest.Simulate(t, func(t *testing.T) {
			url := simulatedNode(t, func(w http.ResponseWriter, r *http.Request) {
				if r.Method == http.MethodPost && test.asks {
					t.Errorf("%s: the node was removed against the answer", test.nodes)
				}
				fmt.Fprintf(w, `{"name": "n1", "nodes": [%s]}`, strings.Join(append(test.nodes, voter, voter), ","))
			})
			var output strings.Builder
			code := Run(t.Context(), []string{"cluster", "remove", "n1", "--url", url}, Process{
				LookupEnv: func(string) (string, bool) { return "", false }, Dial: servertest.SocketsOf(t).Dial,
				Stdin: strings.NewReader("n\n"), Stdout: &output, Stderr: &output, isTerminal: onTerminal,
			})
			if strings.Contains(output.String(), "cannot lose another voter") != test.warns || (code != 0) != test.asks {
				t.Errorf("%s: exit %d, and %s", test.nodes, code, &output)
			}
		})
	}
}
