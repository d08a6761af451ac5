package admin

import (
	"net/http"
	"slices"

	"github.com/rlserver/rlserver/ops"
	"github.com/rlserver/rlserver/ops/acl"
	"github.com/rlserver/rlserver/policy/history"
)

// This file turns a request's user into the caller of the operator's functions.

// maxBatch is the length in bytes of the longest query parameter batch; see history.Origin.
const maxBatch = 64

// caller returns the sender of a request that require has passed.
func (s *Server) caller(r *http.Request) ops.Caller {
	visitor := visitorOf(r)
	c := ops.Caller{
		User: "default", Addr: r.RemoteAddr, Entrance: history.HTTP, Batch: r.URL.Query().Get("batch"),
		Commands: visitor.runs, Patterns: visitor.Sees,
	}
	if user, _, ok := r.BasicAuth(); ok {
		c.User = user
	}
	return c
}

// runs reports whether v may do a command's work, by an ACL rule +command or -command, or else by its role.
func (v Visitor) runs(command string) bool {
	if v.CommandRule != nil {
		if allowed, ok := v.CommandRule(command); ok {
			return allowed
		}
	}
	return v.runsByRole(command)
}

func (v Visitor) runsByRole(command string) bool {
	needed := acl.CategoriesOf(command)
	if command == "rl.usage" || command == ops.ReadCategory { // RL.USAGE is in @decide, for which there is no role
		needed = []acl.Category{acl.CategoryRead}
	}
	return v.Role >= RoleAdmin ||
		v.Role >= RoleReader && slices.Contains(needed, acl.CategoryRead) ||
		v.ManagesRecords && slices.Contains(needed, acl.CategoryClients)
}

// rights is what a route needs.
type rights struct {
	role     Role     // set if the route does more than its commands, so that a rule +command cannot open it
	commands []string // whose work it does
}

func mayRun(commands ...string) rights { return rights{commands: commands} }
func mayDo(action ops.Action) rights   { return mayRun(action.Commands()...) }
func (n rights) as(role Role) rights   { return rights{role, n.commands} }

// commandsOfView returns the commands whose replies a view of the status page shows.
func commandsOfView(r *http.Request) []string {
	commands := []string{"rl.cluster.status"}
	if !searchOf(r).Empty() || r.URL.Path == findPath {
		commands = append(commands, "rl.explain")
	}
	switch viewName(r) {
	case "policies":
		return append(commands, "rl.policy.list")
	case "clients":
		return append(commands, "rl.top", "rl.client.list")
	case "history":
		return commands
	case "nodes":
		return append(commands, "rl.node.list")
	}
	return append(commands, "rl.top")
}
