package setup

import (
	"os"
	"strings"
	"testing"
)

// TestRightsAreThoseOfTheManual compares the users with the lines that other tests try against every command.
func TestRightsAreThoseOfTheManual(t *testing.T) {
	for page, rights := range map[string]string{"operating/backups.md": backupRights, "operating/security.md": proxyRights} {
		text, err := os.ReadFile("../../../../docs/" + page)
		if err != nil || !strings.Contains(string(text), ">change-me "+rights+"\n") {
			t.Errorf("%s has no user with %s (%v)", page, rights, err)
		}
	}
}
