// Package reservation renews and ends the reservations of the Go client and of the embedded server.
// It decides when a call is made. A Target makes the call.
//
// A change needs a row in TestBackgroundCalls of the root package.
package reservation
