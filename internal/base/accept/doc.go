// Package accept holds the rules for incoming connections that the RESP server and the bus share.
//
// A change must pass the tests of resp/server and cluster/bus.
package accept
