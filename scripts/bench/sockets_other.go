//go:build !linux

package main

import (
	"context"
	"errors"
	"time"
)

type rawSockets struct {
	sockets
	denied int
}

func openSockets(context.Context, order) (*rawSockets, error) { return nil, errors.ErrUnsupported }

func cpuTime(int) (time.Duration, error) { return 0, errors.ErrUnsupported }

func allowedCores() ([]string, error) { return nil, errors.ErrUnsupported }
