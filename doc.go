// Package rlserver runs the rate limiter inside a Go program. To use a server in another
// process, import [github.com/rlserver/rlserver/client] instead.
//
// [Start] with the zero [Options] gives a standalone node without listeners, on a
// temporary directory. With options, it keeps its data, serves Redis clients, or joins a
// cluster as a member or a gateway. [Server.Allow] and [Server.Check] decide as RL.ALLOW
// and RL.CHECK do, and [Server.Handler] adds those commands to a redcon server.
// [Server.Reserve] and [Server.ReserveCheck] handle concurrency limits, and costs that are
// known only afterwards. [Server.SetRecord] gives a client a plan and API keys.
//
// A Server reads no RLSERVER_ environment variables, handles no signals, and changes no
// setting of the Go runtime. Several can run in one process.
// Calls from Go bypass passwords, ACLs and CLIENT PAUSE.
package rlserver
