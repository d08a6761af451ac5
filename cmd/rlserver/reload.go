package main

import (
	"context"
	"log/slog"
	"os"
	"time"

	"github.com/rlserver/rlserver/admin"
	"github.com/rlserver/rlserver/resp"
)

// lookEvery is how often certificates are looked at for a change.
const lookEvery = 2 * time.Second

// reloader takes over what operators change in files while the node runs:
// users on SIGHUP, certificates at each tick and on SIGHUP.
type reloader struct {
	access *access
	certs  []reloadable
	kill   func(match func(resp.ClientInfo) bool) int
	log    *slog.Logger

	bad map[reloadable]string // the last mistakes in certificates that were logged
}

// reloadable is a certificate with its key, in files that may change.
type reloadable interface {
	reload() (changed bool, err error)
	expires() time.Time
}

// run reloads until ctx ends.
func (r *reloader) run(ctx context.Context, hangup <-chan os.Signal, tick <-chan time.Time) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-hangup:
			r.users()
			r.certificates()
		case <-tick:
			r.certificates()
		}
	}
}

// users reads who may come in, and cuts the connections of those of whom
// something else is said now.
func (r *reloader) users() {
	changed, err := r.access.reload()
	if err != nil {
		r.log.Error("the new users cannot be used; the old ones stay", "err", err)
		return
	}
	for _, warning := range r.access.current.Load().warnings {
		warnOfSetting(r.log, warning)
	}
	cut := r.kill(func(client resp.ClientInfo) bool { return client.User != "" && changed(client.User) })
	r.log.Info("users reloaded", "users", len(r.access.users().Names()), "connections-cut", cut)
}

// certificates loads those that changed. A mistake is logged once, until it is
// another one or mended: a pair is often replaced one file after the other.
func (r *reloader) certificates() {
	for _, certs := range r.certs {
		changed, err := certs.reload()
		switch {
		case err != nil && err.Error() != r.bad[certs]:
			r.bad[certs] = err.Error()
			r.log.Error("the new certificates cannot be used; the old ones stay", "err", err)
		case err == nil && changed:
			r.log.Info("certificates reloaded", "not-after", certs.expires().UTC().Format(time.RFC3339))
		}
		if err == nil {
			delete(r.bad, certs)
		}
	}
}

// reload runs a reloader for a node.
func reload(ctx context.Context, cfg *config, access *access, n *node, hangup <-chan os.Signal, log *slog.Logger) {
	tick := time.NewTicker(lookEvery)
	defer tick.Stop()
	r := &reloader{access: access, certs: cfg.reloadable(), kill: n.Kill, log: log, bad: map[reloadable]string{}}
	r.run(ctx, hangup, tick.C)
}

// certificatesEnd is when the certificates end that this process shows.
func (c *config) certificatesEnd() (all []admin.Count) {
	if c.certs != nil {
		all = append(all, admin.Count{Name: "clients", N: uint64(c.certs.until.Load())})
	}
	if c.cluster.certs != nil {
		all = append(all, admin.Count{Name: "nodes", N: uint64(c.cluster.certs.until.Load())})
	}
	return all
}

// reloadable lists the certificates that this process shows.
func (c *config) reloadable() (all []reloadable) {
	if c.certs != nil {
		all = append(all, c.certs)
	}
	if c.cluster.certs != nil {
		all = append(all, c.cluster.certs)
	}
	return all
}
