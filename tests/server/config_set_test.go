package server_test

import (
	"strings"
	"testing"

	"github.com/rlserver/rlserver/tests/harness"
)

// TestConfigSet checks that CONFIG GET shows a value that CONFIG SET accepted, under the setting's
// rlserver name or its Redis name (idle-timeout or timeout). A rejected value must change nothing.
func TestConfigSet(t *testing.T) {
	const failed = "-ERR CONFIG SET failed (possibly related to argument '"
	s := harness.StartServer(t, "--password", "app-pw", "--admin-password", "admin-pw", "--idle-timeout", "90s")
	c := harness.Dial(t, s.Addr, nil)
	c.Expect(t, "AUTH admin admin-pw", "+OK")
	for _, row := range []struct{ set, want, get, value string }{
		{"idle-timeout 1h", "+OK", "timeout", "3600"},
		{"idle-timeout 1500ms", "+OK", "idle-timeout", "1.5s"},
		{"timeout 7", "+OK", "idle-timeout", "7s"},
		{"TIMEOUT 0", "+OK", "idle-timeout", "0s"},
		{"timeout -1", failed + "timeout') - argument must be between 0 and 2147483647 inclusive", "timeout", "0"},
		{"timeout 2147483648", failed + "timeout') - argument must be between 0 and 2147483647 inclusive", "timeout", "0"},
		{"timeout 99999999999999999999", failed + "timeout') - argument must be between 0 and 2147483647 inclusive", "timeout", "0"},
		{"timeout 1s", failed + "timeout') - argument couldn't be parsed into an integer", "timeout", "0"},
		{"idle-timeout 7x", failed + "idle-timeout') - want a time such as 1500ms, 1s, 5m or 1h", "timeout", "0"},
		{"idle-timeout -1s", failed + "idle-timeout') - idle timeout must be at least 0s, got -1s", "timeout", "0"},
		{"idle-timeout 1ms", failed + "idle-timeout') - --idle-timeout must be at least 100ms, got 1ms", "timeout", "0"},
		{"command-timeout 1ns", failed + "command-timeout') - --command-timeout must be at least 100ms, got 1ns", "timeout", "0"},
		{"command-timeout 20s", "+OK", "command-timeout", "20s"},
		{"command-timeout 0", failed + "command-timeout') - command timeout must be at least 1ns, got 0s", "command-timeout", "20s"},
		{"write-timeout 1m", "+OK", "write-timeout", "1m"},
		{"write-timeout 0s", failed + "write-timeout') - write timeout must be at least 1ns, got 0s", "write-timeout", "1m"},
		{"drain-timeout 1s", "+OK", "drain-timeout", "1s"},
		{"drain-timeout -1s", failed + "drain-timeout') - --drain-timeout must not be negative, got -1s", "drain-timeout", "1s"},
		{"maxclients 77", "+OK", "max-clients", "77"},
		{"max-clients 78", "+OK", "maxclients", "78"},
		{"maxclients 0", failed + "maxclients') - argument must be between 1 and 4294967295 inclusive", "maxclients", "78"},
		{"max-clients 0", failed + "max-clients') - max clients must be at least 1, got 0", "maxclients", "78"},
		{"max-clients many", failed + "max-clients') - want a whole number", "maxclients", "78"},
		{"max-clients-per-addr 9", "+OK", "max-clients-per-addr", "9"},
		{"max-clients-per-addr -9", failed + "max-clients-per-addr') - max clients per address must be at least 0, got -9", "max-clients-per-addr", "9"},
		{"maxmemory 64mb", "+OK", "max-memory", "64mb"},
		{"maxmemory 64m", "+OK", "max-memory", "62500kb"},
		{"max-memory 65mb", "+OK", "maxmemory", "68157440"},
		{"maxmemory 1kb", failed + "maxmemory') - --max-memory must be at least 1mb, got 1kb", "max-memory", "65mb"},
		{"sweep-idle 30s", "+OK", "sweep-idle", "30s"},
		{"sweep-idle -1s", failed + "sweep-idle') - --sweep-idle must not be negative, got -1s", "sweep-idle", "30s"},
		{"sweep-idle 1h30", failed + "sweep-idle') - want a time such as 1500ms, 1s, 5m or 1h", "sweep-idle", "30s"},
		{"loglevel verbose", "+OK", "log-level", "DEBUG"},
		{"loglevel warning", "+OK", "log-level", "WARN"},
		{"log-level debug", "+OK", "loglevel", "debug"},
		{"loglevel loud", failed + "loglevel') - argument(s) must be one of the following: debug, verbose, notice, warning, nothing", "loglevel", "debug"},
		{"log-level loud", failed + "log-level') - want debug, info, warn or error", "loglevel", "debug"},

		{"max-key 5", failed + "max-key') - can't set immutable config", "max-key", "512"},
		{"addr x", failed + "addr') - can't set immutable config", "addr", "127.0.0.1:0"},
		{"databases 5", failed + "databases') - can't set immutable config", "databases", "1"},
		{"password x", failed + "password') - can't set immutable config", "password", "(hidden)"},
		{"version true", "-ERR Unknown option or number of arguments for CONFIG SET - 'version'", "databases", "1"},
		{"nosuch 1", "-ERR Unknown option or number of arguments for CONFIG SET - 'nosuch'", "databases", "1"},

		{"idle-timeout 1500ms", "+OK", "idle-timeout", "1.5s"},
		{"timeout 9 max-clients 5 max-key 1", failed + "max-key') - can't set immutable config", "idle-timeout", "1.5s"},
		{"timeout 9 timeout 8", failed + "timeout') - duplicate parameter", "max-clients", "78"},
		{"idle-timeout 0", "+OK", "timeout", "0"},
	} {
		c.Expect(t, "CONFIG SET "+row.set, row.want)
		c.Expect(t, "CONFIG GET "+row.get, "["+row.get+" "+row.value+"]")
	}
	if got := c.Do(t, "INFO clients"); !strings.Contains(got, "maxclients:78\r\n") {
		t.Errorf("INFO: %s", got)
	}
}

// TestConfigSetCounts checks that CONFIG SET changes the behavior of the running server, for the log
// level, the client limit, the idle timeout and the drain timeout.
func TestConfigSetCounts(t *testing.T) {
	s := harness.StartServer(t, "--log-level", "info", "--drain-timeout", "1h")
	c := harness.Dial(t, s.Addr, nil)
	c.Expect(t, "CONFIG SET log-level debug", "+OK")
	harness.Dial(t, s.Addr, nil).Expect(t, "QUIT", "+OK")
	s.ExpectLog(t, "connection closed")

	c.Expect(t, "CONFIG SET max-clients 1", "+OK")
	if _, err := harness.TryDial(t, s.Addr, nil); err == nil {
		s.ExpectLog(t, "connection refused")
	}
	c.Expect(t, "CONFIG SET maxclients 10", "+OK")

	idle := harness.Dial(t, s.Addr, nil)
	idle.Expect(t, "PING", "+PONG")
	c.Expect(t, "CONFIG SET idle-timeout 100ms", "+OK")
	if line := s.ExpectLog(t, "connection closed"); harness.LogField(line, "why") != "idle" {
		t.Errorf("closed for another reason: %v", line)
	}
	c = harness.Dial(t, s.Addr, nil)
	c.Expect(t, "CONFIG SET idle-timeout 0 drain-timeout 200ms", "+OK")
	s.Stop(t)
	if line := s.ExpectLog(t, "stopping"); harness.LogField(line, "drain-timeout") != "200ms" {
		t.Errorf("logged %v", line)
	}
}
