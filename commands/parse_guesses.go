package commands

import "strings"

// RL.ALLOW takes a limit by position, and RL.POLICY.SET by name. People guess the form of one from the
// other, so the errors in this file show the command that they meant.

// refusePositionalLimit fails for `RL.POLICY.SET name limit window [burst]`. The reader stands after the name.
func (r *reader) refusePositionalLimit() {
	meant := "RL.POLICY.SET " + r.example(1, "name")
	for _, option := range []string{"LIMIT", "WINDOW", "BURST"} {
		switch {
		case r.isNumber():
			meant += " " + option + " " + r.example(r.next, "value")
			r.next++
		case option == "WINDOW" && !r.more():
			meant += " WINDOW value"
		}
	}
	if r.more() {
		meant += " ..."
	}
	r.fail("each value of a policy needs the name of its option: %s", meant)
}

// refusePolicy replaces the error of an invalid RL.ALLOW if parsing has stopped at the word POLICY.
func (r *reader) refusePolicy() {
	if equalFold(r.args[r.next-1], "POLICY") {
		r.err = errorf("RL.ALLOW takes a limit and a window, not POLICY; this applies all policies that match: RL.CHECK %s",
			r.example(1, "client"))
	}
}

// example returns the argument at index i for a command that can be pasted into a shell. It returns
// placeholder if the argument would need quotes, or may be an API key.
func (r *reader) example(i int, placeholder string) string {
	word := string(withoutAPIKeys(r.args[:i+1])[i])
	const plain = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.:_-@/"
	if word == "" || len(word) > 64 || strings.Trim(word, plain) != "" {
		return placeholder
	}
	return word
}
