package policy

import (
	"fmt"
	"testing"

	"github.com/rlserver/rlserver/limit"
)

// Other clients' policies do not count towards the bound, and matching policies are found beyond it.
func TestClientRulesAreBounded(t *testing.T) {
	var rules []*Rule
	add := func(p Policy) {
		p.Limit, p.Window = 1, limit.MinWindow
		r, err := Compile(p, limit.DefaultBounds())
		if err != nil {
			t.Fatal(err)
		}
		rules = append(rules, r)
	}
	add(Policy{Name: "own", Client: "mallory", Tier: "gold", Scope: "z"})
	add(Policy{Name: "all", Scope: "z"})
	for i := range maxClientRules + 1 {
		add(Policy{Name: fmt.Sprint("client", i), Client: fmt.Sprint(i)})
		add(Policy{Name: fmt.Sprint("tier", i), Tier: fmt.Sprint(i)})
	}
	all := (&View{}).Set(rules...).ClientRules(&Request{Client: []byte("mallory")})
	if len(all) != maxClientRules+1 || all[0].Rule.Name != "all" || !all[0].Matches || all[1].Rule.Name != "own" || all[1].Matches {
		t.Errorf("got %d policies, beginning with %s and %s", len(all), all[0].Rule.Name, all[1].Rule.Name)
	}
}
