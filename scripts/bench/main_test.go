package main

import (
	"io"
	"strings"
	"testing"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestUnknownSuite(t *testing.T) {
	err := run(t.Context(), []string{"polices", "--quick"}, io.Discard, io.Discard)
	if err == nil || !strings.Contains(err.Error(), `"polices"`) || !strings.Contains(err.Error(), "cluster, disk, loads, policies, proxies, replica") {
		t.Errorf("got %v", err)
	}
}
