package admin

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/rlserver/rlserver/internal/backup"
	"github.com/rlserver/rlserver/internal/envoyconfig"
	"github.com/rlserver/rlserver/policy"
)

const (
	backupPath  = "/v1/backup"
	restorePath = "/v1/restore"
)

// backupRoutes registers the routes that read and write everything, and so need all keys.
func (s *Server) backupRoutes(mux *http.ServeMux) {
	route := func(pattern string, h apiHandler) {
		mux.Handle(pattern, s.requireRole(RoleAdmin, apiHandler(func(w http.ResponseWriter, r *http.Request) error {
			if err := s.checkBackups(r); err != nil {
				return err
			}
			return h(w, r)
		})))
	}
	rejectOtherMethods(mux, backupPath, "GET, HEAD")
	route("GET "+backupPath, s.backup)
	rejectOtherMethods(mux, restorePath, "PUT")
	route("PUT "+restorePath, s.restore)
}

func (s *Server) checkBackups(r *http.Request) error {
	if !visitorOf(r).sees("") {
		return problemf(http.StatusForbidden, "the key patterns of your user must be ~*")
	}
	if err := s.cfg.Backups.Check(); err != nil {
		return &problem{http.StatusConflict, err}
	}
	if err := s.cfg.Node.Ready(); err != nil {
		return problemf(http.StatusServiceUnavailable, "this node is not ready: %w", err)
	}
	return nil
}

// latestSets returns the policies and domains, with every change made through any node.
func latestSets(ctx context.Context, cfg *Config) (*policy.View, *envoyconfig.Set, error) {
	view, err := wait(ctx, cfg.Policies.Latest)
	if err != nil {
		return nil, nil, err
	}
	domains, err := wait(ctx, cfg.Domains.Latest)
	return view, domains, err
}

// backup responds with a backup file. If it fails after the status is sent, the file ends with the reason.
func (s *Server) backup(w http.ResponseWriter, r *http.Request) error {
	view, domains, err := latestSets(r.Context(), &s.cfg)
	if err != nil {
		return err
	}
	w.Header().Set("Content-Type", backup.MediaType)
	if r.Method == http.MethodHead {
		return nil
	}
	header := backup.Header{Written: s.cfg.Now(), Node: s.cfg.Node.Snapshot().Node}
	file := backup.NewWriter(streamWriter{w, s.cfg.Now}, header)
	file.Replicated(view, domains)
	err = s.cfg.Backups.Read(r.Context(), file.Buckets)
	if err == nil {
		err = file.End()
	}
	log := s.cfg.Log.With("user", s.userName(r), "addr", r.RemoteAddr)
	if err != nil {
		file.Fail(err)
		log.Warn("a backup failed", "err", err, "audit", true)
		return nil
	}
	log.Info("a backup was sent", "audit", true)
	return nil
}

// streamWriter sends a response that may take longer than writeTimeout, as long as the client reads.
type streamWriter struct {
	w   http.ResponseWriter
	now func() int64
}

// Write implements io.Writer.
func (s streamWriter) Write(b []byte) (int, error) {
	control := http.NewResponseController(s.w)
	_ = control.SetWriteDeadline(time.Unix(0, s.now()).Add(setTimeout)) // otherwise writeTimeout applies
	n, err := s.w.Write(b)
	if err != nil {
		return n, fmt.Errorf("the client stopped reading: %w", err)
	}
	return n, control.Flush()
}
