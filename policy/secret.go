package policy

import (
	"fmt"
	"maps"
	"slices"

	"github.com/rlserver/rlserver/internal/base/input"
)

// RecordWarnings returns the result of TierWarnings, and a warning for each attribute in the valid changes
// that looks like a secret. The warnings do not have its value.
func (v *View) RecordWarnings(changes []RecordChange) []string {
	names := map[string]bool{}
	for i := range changes {
		for name, value := range changes[i].Attrs {
			if value != "" {
				names[name] = true
			}
		}
	}
	warnings := v.TierWarnings(changes)
	for _, name := range slices.Sorted(maps.Keys(names)) {
		if input.IsSecret(name) {
			warnings = append(warnings, fmt.Sprintf(
				"the attribute %s looks like a secret, but is stored and shown in clear; add it as an API key instead", name))
		}
	}
	return warnings
}

// checkAttrValue is checkText for the value of the named attribute. Its error does not quote a secret.
func checkAttrValue(word, name, value string, least int) error {
	err := checkText(word, value, least, MaxValue)
	if err != nil && input.IsSecret(name) {
		return invalidf(word, "must be %d to %d bytes of printable text, got %d bytes that may be a secret",
			least, MaxValue, len(value))
	}
	return err
}
