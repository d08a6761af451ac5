package adminapi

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
