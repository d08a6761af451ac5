// Package servertest has helpers for the tests of all packages and modules: building and
// starting the server, ports, certificates, files, waiting and skipping. It imports only
// the standard library, so it adds no dependency to a module.
package servertest

import (
	"bytes"
	"encoding/json"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
)

// Server is an rlserver process that belongs to one test. The test starts and stops it.
type Server struct {
	*exec.Cmd

	Ready chan struct{} // closed when the server is ready; then the addresses are set
	Addr  string        // address of the plain RESP listener, or of the TLS listener if there is none
	Bus   string        // address for other cluster nodes

	mu   sync.Mutex
	text bytes.Buffer
}

// New prepares a server without starting it. bin is the directory that was passed to Build. The
// server listens on free ports and keeps its data below dir, unless flags override these settings.
func New(bin, dir string, flags ...string) *Server {
	s := &Server{Ready: make(chan struct{})}
	s.Cmd = exec.Command(filepath.Join(bin, "rlserver"), append([]string{
		"--addr", "127.0.0.1:0", "--admin-addr", "127.0.0.1:0", "--dir", filepath.Join(dir, "data"), "--log-format", "json",
	}, flags...)...)
	s.Stderr = (*log)(s)
	return s
}

// Log returns the server's log output so far.
func (s *Server) Log() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.text.String()
}

// log collects a Server's log output. At the "ready" line, it sets the addresses and closes Ready.
type log Server

func (l *log) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.text.Write(p)
	select {
	case <-l.Ready:
		return len(p), nil
	default:
	}
	for text := range strings.Lines(l.text.String()) {
		var line struct {
			Msg, Addr string
			TLSAddr   string `json:"tls-addr"`
			BusAddr   string `json:"bus-addr"`
		}
		if json.Unmarshal([]byte(text), &line) != nil || line.Msg != "ready" {
			continue
		}
		l.Addr, l.Bus = line.Addr, line.BusAddr
		if l.Addr == "" || l.Addr == "off" {
			l.Addr = line.TLSAddr
		}
		close(l.Ready)
		break
	}
	return len(p), nil
}
