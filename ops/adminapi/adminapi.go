// Package adminapi holds the JSON types of the admin server's routes, which the server encodes and
// the command line decodes.
// This package is not part of the API, and may change in any release.
package adminapi

// IncompleteParameter lets a backup, a list of usage, a restore or an undo go ahead while slots have no copy.
// The subcommands' flag has the same name.
const IncompleteParameter = "incomplete"

// WarningTrailer is the HTTP trailer of a backup that lacks counts.
const WarningTrailer = "Rlserver-Warning"

const (
	// NodesPath is followed by drain, undrain or remove. These routes take a NodeName with POST, and return it.
	NodesPath = "/v1/nodes/"
	// BackupSavedPath takes an empty object with POST, once a complete backup is on disk.
	BackupSavedPath = "/v1/backup/saved"
)

// NodeName names a member of the cluster.
type NodeName struct {
	Name string `json:"name"`
}

// Grant is the body of POST /v1/grant. It has the arguments of RL.GRANT.
type Grant struct {
	Client string `json:"client"`
	Policy string `json:"policy"` // a policy or a shared bucket
	Units  int64  `json:"units"`  // replaces an earlier grant; 0 removes it
}

// Granted is the response to a grant.
type Granted struct {
	Previous int64 `json:"previous"` // units
	EndMS    int64 `json:"end_ms"`   // the end of the window, in Unix milliseconds

	Warnings []string `json:"warnings,omitempty"` // why the grant may have no effect
}
