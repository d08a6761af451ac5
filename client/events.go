package client

import "time"

// Events holds optional callbacks for metrics and logs. They run concurrently, often on the
// goroutine of a request, and must return quickly.
type Events struct {
	// Decided is called with each decision and its latency.
	Decided func(decision Decision, took time.Duration)
	// NodeUp is called when the client starts to use a server. NodeDown is called when the server
	// stops answering, and NodeGone when its address is no longer part of the cluster.
	NodeUp   func(addr string)
	NodeDown func(addr string, cause error)
	NodeGone func(addr string)
	// ReservationFailed is called when the client cannot renew a reservation, or gives up ending it.
	// key is the key of Reserve, or the Request.Client of ReserveCheck.
	ReservationFailed func(key string, cause error)
	// Warning is never called.
	//
	// Deprecated: The middleware always sends the query, so there is nothing to warn of.
	Warning func(text string)
}

// setDefaults fills in all callbacks but Decided, whose absence saves reading the clock.
func (e *Events) setDefaults() {
	if e.NodeUp == nil {
		e.NodeUp = func(string) {}
	}
	if e.NodeDown == nil {
		e.NodeDown = func(string, error) {}
	}
	if e.NodeGone == nil {
		e.NodeGone = func(string) {}
	}
	if e.ReservationFailed == nil {
		e.ReservationFailed = func(string, error) {}
	}
}
