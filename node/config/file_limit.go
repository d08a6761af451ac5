package config

import (
	"fmt"
	"log/slog"

	"github.com/rlserver/rlserver/internal/base/system"
)

// clientLimit returns how many clients may connect if the process can open the given number of
// files. It reserves 256 descriptors (at most half of all) for data files, HTTP and connections to
// other nodes, so that no number of clients can keep the node from writing to disk.
func clientLimit(files int) int {
	const reserved = 256
	return max(1, files-min(reserved, files/2))
}

func (c *Config) warnOfFileLimit(log *slog.Logger) {
	if files := system.FileLimit(); clientLimit(files) < c.maxClients {
		log.Warn("the open file limit allows fewer clients than --max-clients",
			"max-clients", c.maxClients, "let-in", clientLimit(files), "files", files, "remedy", "raise ulimit -n, or LimitNOFILE= in systemd")
	}
}

// checkFileLimit returns an error if the open file limit allows fewer clients than --max-clients.
func (c *Config) checkFileLimit() error {
	if files := system.FileLimit(); clientLimit(files) < c.maxClients {
		return fmt.Errorf("at most %d clients can be served with an open file limit of %d, got %d",
			clientLimit(files), files, c.maxClients)
	}
	return nil
}
