package ops

import (
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/report/display"
)

const nodeSuffix = " node"

// NodeAction returns the action of a command such as RL.NODE.DRAIN, whose verb is "drain".
func NodeAction(verb string) Action { return Action(verb + nodeSuffix) }

// NodeChange changes the member with a name. It does not block, and calls done once.
type NodeChange func(name string, done func(error))

// ChangeNode makes the change of the command RL.NODE.verb. A refusal by the cluster is a Conflict.
func (c *Core) ChangeNode(caller Caller, verb, name string, change NodeChange, done func(error)) {
	a := c.begin(caller, NodeAction(verb))
	a.add("member", display.Readable(name[:min(len(name), policy.MaxName)]))
	if err := a.check(); err != nil {
		done(a.end(err))
		return
	}
	change(name, func(err error) {
		if KindOf(err) == Invalid {
			err = &Error{Conflict, err}
		}
		done(a.end(err))
	})
}
