package backup

import (
	"fmt"
	"strings"
	"testing"
)

func TestOversizedItemsAreNotParsed(t *testing.T) {
	var c Contents
	item := []byte("[" + strings.Repeat("1,", 2<<20) + "1]")
	if err := c.addDomain(item); !strings.Contains(fmt.Sprint(err), "at most 4194304 are allowed") {
		t.Errorf("a domain: %v", err)
	}
	if err := c.addPolicy(item); !strings.Contains(fmt.Sprint(err), "at most 1200000 names") {
		t.Errorf("a policy: %v", err)
	}
}
