//go:build faultinject

package main

import (
	"os"

	"github.com/rlserver/rlserver/internal/testing/faultinject"
	"github.com/rlserver/rlserver/node"
)

// withFaults adds the faults that a test has set in the environment.
func withFaults(p node.Platform) node.Platform {
	faultinject.Install(faultinject.Hooks{
		Now: &p.Now, Date: &p.Date, Boottime: &p.Boottime, Serving: &p.Serving, Storing: &p.Storing, Files: &p.Files,
		ForwardTimeout: &p.ForwardTimeout, HomeAfter: &p.HomeAfter,
	}, os.Getenv)
	return p
}
