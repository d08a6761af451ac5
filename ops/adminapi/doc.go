// Package adminapi holds the JSON types of the admin server's routes, which the server encodes and
// the command line decodes.
package adminapi
