// Package envoyconfig reads the YAML files of envoyproxy/ratelimit, and finds the rule for a
// descriptor of Envoy's rate limit calls.
//
// A file configures a domain, which is a tree of nodes. A descriptor is a list of entries, each a
// key and a value, and every entry selects a node one level further down:
//
//	domain: shop
//	descriptors:
//	  - key: plan
//	    value: free
//	    descriptors:
//	      - key: user
//	        rate_limit: {unit: minute, requests_per_unit: 60}
//
// Domains, rules and sets never change once they are built, so goroutines can share them.
//
// A change needs a case in tests/envoy, and a feature level if the files accept more.
// This package is not part of the API, and may change in any release.
package envoyconfig
