// Package client is the Go client for rlserver. It is designed for gateways and services that must
// stay fast and available when their rate limiter fails.
//
//	limiter, err := client.New(client.Options{Addrs: []string{"127.0.0.1:7379"}})
//	...
//	decision, err := limiter.Allow(ctx, "user:42", client.PerSecond(100))
//	if err != nil || !decision.Allowed {
//		// Reject the request. After a denial, a retry can succeed after decision.Wait.
//	}
//
// Every decision returns within Options.Timeout. If no server is reachable, a Fallback decides
// immediately. The client caches a denial until a unit can be available again, for at most one
// second.
//
// The client never resends an unanswered decision, which may have been charged. Only a reservation
// is sent a second time, because its ID prevents a second charge.
//
// The packages httplimit and grpclimit have middleware. The packages prommetrics and otelmetrics
// export [Events] as metrics.
package client
