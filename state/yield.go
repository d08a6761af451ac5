package state

import "github.com/rlserver/rlserver/internal/yield"

// GiveWay yields the CPU to waiting goroutines and, on Linux, to waiting threads.
func GiveWay() { yield.Now() }
