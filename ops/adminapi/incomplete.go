package adminapi

// IncompleteParameter lets a backup, a list of usage, a restore or an undo go ahead while slots have no copy.
// The subcommands' flag has the same name.
const IncompleteParameter = "incomplete"

// WarningTrailer is the HTTP trailer of a backup that lacks counts.
const WarningTrailer = "Rlserver-Warning"
