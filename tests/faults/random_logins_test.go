package faults_test

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rlserver/rlserver/tests/harness"
)

const loginLimit = 5

// visitor logs in through one node, under a new name in each round. Its passwords are wrong in every second round.
type visitor struct{ rounds []loginRound }

// loginRound has one attempt more than the limit at once, their settlements, and then another attempt.
type loginRound struct {
	period

	name      string
	wrong     bool
	passed    int  // of the attempts at once
	penalized bool // at the end
}

func (r *randomRun) startLogins() (all []*visitor) {
	nodes := r.processes()
	nodes[0].Do(r.t, fmt.Sprint("RL.POLICY.SET logins TIER logins ALGO sliding-log WINDOW 5s PENALTY 5s ONERROR closed ONLOSS keep LIMIT ", loginLimit))
	harness.WaitPolicy(r.t, nodes, "logins")
	for _, n := range nodes {
		v, round := &visitor{}, 0
		all = append(all, v)
		r.traffic.every(time.Second, func() {
			round++
			v.logIn(r, n, loginRound{name: fmt.Sprint("login-", n.Name, "-", round), wrong: round%2 == 0})
		})
	}
	return all
}

// logIn keeps the round only if the owner has decided all of it.
func (v *visitor) logIn(r *randomRun, n *harness.Node, round loginRound) {
	decided := true
	ask := func(commands ...string) []string {
		replies, err := exchange(r.t, n, commands...)
		isNotOwners := func(reply string) bool { return !strings.HasSuffix(reply, " :0]") }
		decided = decided && err == nil && !slices.ContainsFunc(replies, isNotOwners)
		return replies
	}
	check, end := "RL.CHECK "+round.name+" TIER logins", " COST 0 END"
	if round.wrong {
		end = " END"
	}
	var attempts, settlements []string
	for id := range loginLimit + 1 {
		attempts = append(attempts, fmt.Sprint(check, " ID ", id))
	}
	round.from = time.Now()
	for i, reply := range ask(attempts...) {
		if strings.HasPrefix(reply, "[:1 ") {
			settlements = append(settlements, attempts[i]+end)
		}
	}
	ask(settlements...)
	ask(check + " ID last")
	if replies := ask(check + " COST 0 PEEK"); decided { // only a penalty denies a cost of 0
		round.to, round.passed, round.penalized = time.Now(), len(settlements), strings.HasPrefix(replies[0], "[:0 ")
		v.rounds = append(v.rounds, round)
	}
}

// auditLogins checks that attempts stop at the limit, and that only wrong passwords start a penalty, unless the
// owner may have failed.
func (r *randomRun) auditLogins(all []*visitor) {
	for _, v := range all {
		for _, round := range v.rounds {
			j := r.history.judge(&account{name: round.name})
			mayHaveFailed := j.troubled(round.period) && !j.servedThroughout(round.period)
			if mayHaveFailed || j.flooded.Before(round.to) {
				continue
			}
			if round.passed > loginLimit || round.penalized != round.wrong {
				r.t.Errorf("%s at %s: %d attempts passed; wrong passwords: %t; penalty: %t",
					round.name, clockTime(round.from), round.passed, round.wrong, round.penalized)
			}
		}
	}
}
