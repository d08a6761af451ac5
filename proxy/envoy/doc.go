// Package envoy answers Envoy's rate limit calls (ShouldRateLimit), over gRPC and in protobuf's
// JSON form. The JSON form is an aid for debugging, so package protojson reads and writes it, although
// that takes more CPU time than the decision.
//
// A call names a domain and has descriptors, which are lists of keys and values. Package envoyconfig
// finds the rule and the bucket of each descriptor, and package decide charges the buckets. This
// package receives the request (message.go), checks it (request.go), asks the policies (policies.go),
// combines the rules (call.go) and builds the response (response.go).
//
// The same listener answers Envoy's ext_authz filter. Package forwardauth decides these calls, and authz.go
// only translates.
//
// Envoy lets a visitor pass after an error. So nothing that a visitor can put into a request of up
// to 4 MiB causes one, and Envoy gets a denial if its password or its rights are wrong.
//
// A change needs a case in tests/envoy/testdata.
// This package is not part of the API, and may change in any release.
package envoy
