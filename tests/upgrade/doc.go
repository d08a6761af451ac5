// Package upgrade runs each release and the current code as processes,
// and checks that an upgrade keeps all policies and buckets.
//
// Each new kind of stored data needs a case here, once it is released.
package upgrade
