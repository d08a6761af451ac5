// Package httpapi serves decisions over HTTP: the JSON API, forward-auth for proxies, Envoy's /json
// and a health check. It only translates; package decide makes the decisions. openapi.yaml
// describes all routes.
//
// A change needs openapi.yaml, and a row in TestTransportsAgree of the root package.
package httpapi
