//go:build !faultinject

package main

import "github.com/rlserver/rlserver/node"

// withFaults changes nothing: a normal build has no fault injection.
func withFaults(p node.Platform) node.Platform { return p }
