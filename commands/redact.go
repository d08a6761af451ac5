package commands

import (
	"fmt"
	"slices"
	"strings"

	"github.com/rlserver/rlserver/internal/decide"
)

// This file keeps API keys out of errors and SLOWLOG.

// redactedArg stands for an argument that may be a secret.
const redactedArg = "(redacted)"

// withoutAPIKeys returns a copy of args in which redactedArg replaces each argument that may hold an API
// key. That is everything after a word such as APIKEY or api_key, because a missing or split value
// shifts the rest, and an argument that contains such a word, as APIKEY=secret and the
// descriptor authorization=secret do.
func withoutAPIKeys(args [][]byte) [][]byte {
	shown := slices.Clone(args)
	separators := strings.NewReplacer("-", "", "_", "")
	afterWord := false
	for i, arg := range args {
		switch word := separators.Replace(strings.ToLower(string(arg))); {
		case afterWord:
			shown[i] = []byte(redactedArg)
		case slices.Contains([]string{"apikey", "apikeys", "xapikey", "apikeyhash", "delkey"}, word):
			afterWord = true
		case strings.Contains(word, "apikey"), strings.Contains(word, "authorization="):
			shown[i] = []byte(redactedArg)
			afterWord = strings.HasSuffix(strings.TrimRight(word, ":= "), "apikey")
		}
	}
	return shown
}

// quote returns the argument at index i for an error, or only its position if it may be an API key.
func (r *reader) quote(i int) string {
	if r.secret || string(withoutAPIKeys(r.args[:i+1])[i]) == redactedArg {
		return fmt.Sprintf("(argument %d, not shown because it may be an API key)", i)
	}
	return decide.Quote(r.args[i])
}
