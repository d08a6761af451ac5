package main

import (
	"os"
	"strings"
	"testing"

	"github.com/google/pprof/profile"
)

// The profile of make pgo must name no file of the machine that made it.
func TestProfile(t *testing.T) {
	data, err := os.ReadFile("default.pgo")
	if err != nil {
		t.Fatal(err)
	}
	p, err := profile.ParseData(data)
	if err != nil {
		t.Fatal(err)
	}
	decides := false
	for _, f := range p.Function {
		decides = decides || strings.HasSuffix(f.Name, "state.(*Store).decide")
		if f.Filename != "" {
			t.Fatalf("it has the path %s", f.Filename)
		}
	}
	for _, m := range p.Mapping {
		if m.File != "" {
			t.Errorf("it has the path %s", m.File)
		}
	}
	if !decides {
		t.Error("it has no decision")
	}
}
