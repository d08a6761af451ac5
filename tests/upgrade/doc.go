// Package upgrade checks that the current code opens what any release has stored, and that it works beside the
// last release.
//
// TestFixtures opens the files in testdata, whose README.md explains them. TestLastRelease builds the last release,
// and upgrades it and rolls back to it under load.
//
// Each new kind of stored data needs a few lines in data_test.go, which serve both tests.
package upgrade
