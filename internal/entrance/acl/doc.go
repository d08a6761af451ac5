// Package acl has the users, their passwords and their rights.
//
// A change needs a row in commands/users*_test.go, which have the real commands.
package acl
