// Package input reads text files, numbers, durations and booleans as people write
// them. Flags, environment variables, files and HTTP bodies all use it, so that a
// value has the same meaning everywhere.
//
// A change needs a test case, and must pass the fuzz targets.
package input
