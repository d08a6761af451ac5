package decide_test

import (
	"strings"
	"testing"

	"github.com/rlserver/rlserver/decide"
)

// TestFieldRows checks what the parsers assume about each row of the table.
func TestFieldRows(t *testing.T) {
	words := map[string]bool{}
	for f := range decide.FieldsOf(decide.InAllow | decide.InCheck | decide.InRefund).All() {
		types := 0
		for _, has := range []bool{f.Number != nil, f.Flag != nil, f.Text != nil, f.Parse != nil, f.Attrs} {
			if has {
				types++
			}
		}
		isOption := f.Place == decide.Option
		switch {
		case types != 1:
			t.Errorf("%s has %d types, want 1", f.Word, types)
		case words[f.Word] || decide.FieldNamed([]byte(f.Name)) != f:
			t.Errorf("%s shares its word or name with another field", f.Word)
		case isOption != (f.Word == strings.ToUpper(f.Word)):
			t.Errorf("%s: options, and only they, are in upper case", f.Word)
		case !isOption && (f.Flag != nil || f.Attrs):
			t.Errorf("%s must be an option, because it does not have one value", f.Word)
		case f.Number != nil && f.Max <= f.Min:
			t.Errorf("%s has no bounds", f.Word)
		}
		words[f.Word] = true
	}
}
