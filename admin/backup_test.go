package admin

import (
	"context"
	"net/http"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/snapshot/backup"
)

// noBuckets is a cluster without buckets. The tests of cmd/rlserver/cli and tests/cli use real ones.
type noBuckets struct{ backup.Cluster }

func (noBuckets) Check() error                                   { return nil }
func (noBuckets) Read(context.Context, func([]byte) error) error { return nil }

func emptyBackup() string {
	var file strings.Builder
	_ = backup.NewWriter(&file, backup.Header{}).End()
	return file.String()
}

func TestBackupsNeedAnAdminWithAllKeys(t *testing.T) {
	_, cfg := newFakeCluster(newFakeNode())
	s := New(cfg)
	for user, want := range map[string]int{"": 200, "reader": 403, "team": 403, "stranger": 401} {
		for _, p := range []probe{{"GET /v1/backup", "", want}, {"PUT /v1/restore", emptyBackup(), want}} {
			r := p.newRequest()
			if user != "" {
				r.SetBasicAuth(user, "x")
			}
			w := serveRequest(s, r, "127.0.0.1:5000", "127.0.0.1:8379")
			if w.Code != want || want != http.StatusOK && strings.Contains(w.Body.String(), backup.Magic) {
				t.Errorf("%s as %q: %d %s, want %d", p.request, user, w.Code, w.Body, want)
			}
		}
	}
}
