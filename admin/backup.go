package admin

import (
	"cmp"
	"fmt"
	"net/http"

	"github.com/rlserver/rlserver/ops/adminapi"
	"github.com/rlserver/rlserver/snapshot/backup"
)

const (
	backupPath  = "/v1/backup"
	restorePath = "/v1/restore"

	maxRestoreBody = backup.MaxPart + 1<<10 // the largest part, with a header and an end
)

func (s *Server) backup(w http.ResponseWriter, r *http.Request) error {
	incomplete, err := boolParameter(r, adminapi.IncompleteParameter)
	if err != nil {
		return err
	}
	write, err := s.ops.Backup(r.Context(), s.caller(r), s.cfg.Node.Snapshot().Node, incomplete)
	if err != nil {
		return err
	}
	w.Header().Set("Content-Type", backup.MediaType)
	if r.Method == http.MethodHead {
		return nil
	}
	if warning := write(streamWriter{w}); warning != "" {
		w.Header().Set(http.TrailerPrefix+adminapi.WarningTrailer, warning)
	}
	return nil
}

func (s *Server) backupSaved(w http.ResponseWriter, r *http.Request) error {
	var empty struct{}
	if err := cmp.Or(s.readObject(w, r, &empty, func() bool { return true }, "{}"), refuseQuery(r)); err != nil {
		return err
	}
	return respond(w, empty, s.ops.BackupSaved(s.caller(r)))
}

// restore loads the backup in the request's body, and responds with a backup.Report. `rlserver restore`
// sends each part of a file as a backup of its own.
func (s *Server) restore(w http.ResponseWriter, r *http.Request) error {
	dryRun, err1 := boolParameter(r, "dry_run")
	force, err2 := boolParameter(r, "force")
	incomplete, err3 := boolParameter(r, adminapi.IncompleteParameter)
	body, err := s.readBody(w, r, maxRestoreBody)
	if err := cmp.Or(err1, err2, err3, err); err != nil {
		return err
	}
	report, err := s.ops.Restore(r.Context(), s.caller(r), body, backup.Options{Force: force, DryRun: dryRun}, incomplete)
	return respond(w, report, err)
}

// streamWriter sends each part of a response at once.
type streamWriter struct {
	w http.ResponseWriter
}

// Write implements io.Writer.
func (s streamWriter) Write(b []byte) (int, error) {
	n, err := s.w.Write(b)
	if err != nil {
		return n, fmt.Errorf("the client stopped reading: %w", err)
	}
	return n, http.NewResponseController(s.w).Flush()
}
