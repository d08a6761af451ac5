// Package backup reads and writes backup files, and decides what a restore changes. DESIGN.md has the format.
//
// New replicated data needs a part here, and a case in tests/cli.
package backup
