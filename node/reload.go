package node

import (
	"errors"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/rlserver/rlserver/commands"
	"github.com/rlserver/rlserver/node/config"
	"github.com/rlserver/rlserver/resp"
)

// certInterval is the time between two checks for changed certificate files.
const certInterval = 2 * time.Second

// reloader applies changed files to a running node: users and secrets on request, and
// certificates also periodically.
type reloader struct {
	cfg   *config.Config
	users *config.Users
	kill  func(match func(resp.ClientInfo) bool) int
	log   *slog.Logger

	mu        sync.Mutex        // serializes reloads
	lastError map[string]string // the last logged error of each certificate
}

func newReloader(cfg *config.Config, users *config.Users, kill func(func(resp.ClientInfo) bool) int, log *slog.Logger) *reloader {
	return &reloader{cfg: cfg, users: users, kill: kill, log: log, lastError: map[string]string{}}
}

// reloadUsers reads the users again, and closes the connections that this logs out.
func (r *reloader) reloadUsers() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := r.users.Reload(); err != nil {
		r.log.Error("cannot reload the users; keeping the old ones", "err", err)
		return err
	}
	for _, warning := range r.users.Warnings() {
		config.LogWarning(r.log, warning)
	}
	cut := r.kill(commands.LoggedOut)
	r.log.Info("users reloaded", "users", len(r.users.Current().Names()), "connections-cut", cut)
	return nil
}

// reloadSecrets reads the secrets of the bus again. The bus applies them to its open connections by itself.
func (r *reloader) reloadSecrets() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	warnings, err := r.cfg.Cluster.ReloadSecrets()
	if err != nil {
		r.log.Error("cannot reload the secrets; keeping the old ones", "err", err)
		return err
	}
	for _, warning := range warnings {
		config.LogWarning(r.log, warning)
	}
	var attrs []any
	for _, secret := range r.cfg.Cluster.Secrets() {
		attrs = append(attrs, secret.Name+"-fingerprints", strings.Join(secret.Fingerprints, ","))
	}
	if attrs != nil {
		r.log.Info("secrets reloaded", attrs...)
	}
	return nil
}

// reloadCerts loads changed certificates. It logs the same error only once in a row,
// because a certificate and its key are often replaced one after the other.
func (r *reloader) reloadCerts() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	var errs []error
	for name, cert := range r.cfg.Certificates {
		changed, err := cert.Reload()
		errs = append(errs, err)
		switch {
		case err != nil && err.Error() != r.lastError[name]:
			r.lastError[name] = err.Error()
			r.log.Error("cannot reload the certificates; keeping the old ones", "err", err)
		case err == nil && changed:
			r.log.Info("certificates reloaded", "not-after", cert.Expires().UTC().Format(time.RFC3339))
		}
		if err == nil {
			delete(r.lastError, name)
		}
	}
	return errors.Join(errs...)
}
