// Package acl has the users, their passwords and their rights.
//
// A route of the admin server needs the commands that do the same work, as apiRoutes in package admin lists them.
// Some routes also need a category. A rule such as -rl.usage can then close the route, but +rl.usage cannot open it.
// The status page needs rl.cluster.status, and the command for what a view shows, such as rl.top. The history shows
// policies with rl.policy.list, records and grants with rl.client.list, resets with rl.usage, and domains with @read.
//
// A decision compares the key patterns with the client as the caller has sent it. A reset compares them with the
// bucket's client, and needs ~* for a bucket without one.
//
// A change needs a row in commands/users*_test.go, which have the real commands.
package acl
