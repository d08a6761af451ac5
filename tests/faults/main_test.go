// Package faults_test tests a cluster under load while nodes are killed, paused or cut off, and
// while their clocks and disks fail. No slot may have two owners at once. No strict bucket, which
// starts empty after a possible data loss (ONLOSS empty), may exceed its limit.
package faults_test

import (
	"os"
	"testing"

	"go.uber.org/goleak"

	"github.com/rlserver/rlserver/internal/testing/faultinject"
)

func TestMain(m *testing.M) {
	// The servers inherit it. These tests check what happens when an owner does not answer in time.
	if err := os.Setenv(faultinject.Impatient, "1"); err != nil {
		panic(err)
	}
	goleak.VerifyTestMain(m)
}
