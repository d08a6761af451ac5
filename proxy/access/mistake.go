package access

// MistakeObserver is told of a request that a route could not decide, because the caller's configuration does
// not fit the server's. It is never told of an error that a visitor can cause alone.
type MistakeObserver func(route string, cause error)

// Report calls o, unless o is nil.
func (o MistakeObserver) Report(route string, cause error) {
	if o != nil {
		o(route, cause)
	}
}
