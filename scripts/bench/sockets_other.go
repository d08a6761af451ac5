//go:build !linux

package main

import (
	"context"
	"errors"
	"time"
)

func openSockets(context.Context, order) (sockets, error) { return nil, errors.ErrUnsupported }

func cpuTime(int) (time.Duration, error) { return 0, errors.ErrUnsupported }

func allowedCores() ([]string, error) { return nil, errors.ErrUnsupported }
