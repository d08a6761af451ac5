// Package system holds the calls that differ between Unix and Windows: file locks, directory syncs,
// the limits and CPU time of the process, socket errors, and the state of a connection.
//
// Windows cannot rename or delete an open file, so callers must close a file first.
//
// Check a change with "make dist", which compiles for all systems.
package system
