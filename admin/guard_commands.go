package admin

import (
	"net/http"
	"strings"

	"github.com/rlserver/rlserver/internal/adminapi"
)

// This file applies the ACL rules +command and -command to the routes that do a command's work.

// commandsOf returns the commands whose work r asks for. more is true if it also does what no command
// does, so that only a category can allow it.
func commandsOf(r *http.Request) (commands []string, more bool) {
	const record = recordsPath + "/{name}"
	switch r.Pattern {
	case "GET /v1/status":
		return []string{"rl.cluster.status"}, false
	case "GET /v1/top":
		return []string{"rl.top"}, false
	case "GET " + adminapi.ExplainPath:
		return []string{"rl.explain"}, false
	case "POST " + adminapi.ResetPath, "POST " + clientPath + "reset":
		return []string{"rl.reset"}, false

	case "GET /v1/policies":
		return []string{"rl.policy.list"}, false
	case "PUT /v1/policies":
		return []string{"rl.policy.set", "rl.policy.del"}, false
	case "GET /v1/policies/{name}", "GET /admin/policies/{client}":
		return []string{"rl.policy.get"}, false
	case "PUT /v1/policies/{name}", "PUT /admin/policies/{client}",
		"POST " + adminapi.BlockPath, "POST " + clientPath + "block":
		return []string{"rl.policy.set"}, false
	case "DELETE /v1/policies/{name}", "DELETE /admin/policies/{client}",
		"POST " + adminapi.UnblockPath, "POST " + clientPath + "unblock":
		return []string{"rl.policy.del"}, false

	case "GET " + recordsPath:
		return []string{"rl.client.list"}, false
	case "GET " + record:
		return []string{"rl.client.get"}, false
	case "PUT " + record, "PATCH " + record, "PATCH " + recordsPath: // see also Visitor.mayChange
		return []string{"rl.client.set"}, false
	case "DELETE " + record:
		return []string{"rl.client.del"}, false
	case "PUT " + record + "/grants/{policy}", "POST " + grantPath:
		return []string{"rl.grant"}, false

	case "GET /v1/usage/{name}":
		return []string{"rl.usage"}, true
	case "PUT " + envoyPath:
		return []string{"rl.policy.set", "rl.policy.del"}, true
	case "GET " + backupPath:
		return []string{"rl.policy.list", "rl.client.list"}, true
	case "PUT " + restorePath:
		return []string{"rl.reset", "rl.policy.set", "rl.policy.del", "rl.client.set", "rl.client.del", "rl.grant"}, true
	case "/{$}", "/policies", "/clients", "/nodes":
		return commandsOfView(r, strings.TrimPrefix(r.URL.Path, "/")), true
	case "POST " + findPath:
		return append(commandsOfView(r, ""), "rl.explain"), true
	case "/live":
		return commandsOfView(r, r.URL.Query().Get("view")), true
	}
	return nil, true
}

// commandsOfView returns the commands whose replies a view of the status page shows.
func commandsOfView(r *http.Request, view string) []string {
	commands := []string{"rl.cluster.status"}
	if !searchOf(r).empty() {
		commands = append(commands, "rl.explain")
	}
	switch view {
	case "policies":
		return append(commands, "rl.policy.list")
	case "clients":
		return append(commands, "rl.top", "rl.client.list")
	case "nodes":
		return append(commands, "rl.node.list")
	}
	return append(commands, "rl.top")
}

// runs reports whether v may run a command. byRole is the answer if no rule names the command.
func (v Visitor) runs(command string, byRole bool) bool {
	if v.CommandRule != nil {
		if allowed, ok := v.CommandRule(command); ok {
			return allowed
		}
	}
	return byRole
}

// lacks returns the first of the commands that v may not run, or "".
func (v Visitor) lacks(commands []string, byRole bool) string {
	for _, command := range commands {
		if !v.runs(command, byRole) {
			return command
		}
	}
	return ""
}

func errNotRun(command string) error {
	return problemf(http.StatusForbidden, "this user may not run %s", strings.ToUpper(command))
}
