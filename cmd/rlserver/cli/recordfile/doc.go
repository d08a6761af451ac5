// Package recordfile reads and writes files of client records, in CSV and JSON Lines, and finds the
// changes that importing a file makes. It hashes API keys as it reads them. Its errors name lines and
// columns rather than quote cells, because any cell may hold a misplaced key.
//
// A change needs a row in TestSpreadsheets.
// This package is not part of the API, and may change in any release.
package recordfile
