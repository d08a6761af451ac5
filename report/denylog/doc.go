// Package denylog remembers for a day when a node has denied each caller, in bounded memory.
//
// It stores hashes in place of names, so a long name takes no more memory, and a key is not kept in clear.
// Clients with a record and strangers have separate tables, so a stranger only displaces another one.
//
// A change needs a row in TestRuns. Its messages between nodes must stay readable for other versions.
package denylog
