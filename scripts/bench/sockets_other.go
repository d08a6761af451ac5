//go:build !linux

package main

import (
	"context"
	"errors"
)

func openSockets(context.Context, order) (sockets, error) { return nil, errors.ErrUnsupported }

func allowedCores() ([]string, error) { return nil, errors.ErrUnsupported }
