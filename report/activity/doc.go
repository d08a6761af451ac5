// Package activity describes the recent traffic of a cluster: the rates of its policies, the buckets
// with the most requests and denials, and each node's health. It gathers and merges the reports of all nodes.
//
// A change needs a test with the reports of several nodes.
package activity
