package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

const (
	importLabel = "import"
	noRecord    = "no record"
	// apiKeyPrefix and a client's name make up its API key of 40 bytes.
	apiKeyPrefix = "the-secret-of-the-client"
	// checksPerRound multiplies the rounds of RL.CHECK, which are far shorter than an import, and noisier.
	checksPerRound = 7
)

// clientRows returns rows whose requests all end in the policy "paid", and in one bucket per client.
// Every request names a tier, so that none is shorter than the one without a record.
func clientRows() []row {
	with := func(label string, words ...string) row {
		return row{
			software: rlserver,
			label:    label,
			setup:    []string{"RL.POLICY.SET", "paid", "TIER", "paid", "LIMIT", "100", "WINDOW", "1d"},
			command:  append([]string{"RL.CHECK"}, words...),
			want:     wantPolicy("paid\r"),
		}
	}
	return []row{
		{software: rlserver, label: importLabel},
		with(noRecord, anyKey, "TIER", "paid"),
		with("record by name", anyKey, "TIER", "free"),
		with("record by APIKEY", "198.51.100.200", "TIER", "free", "APIKEY", apiKeyPrefix+anyKey),
	}
}

// clients measures the import of records, and what RL.CHECK spends on finding one.
func (b *bench) clients(ctx context.Context, rows []row) (string, error) {
	text := fmt.Sprintf("%s records with one API key each.\n", commas(int64(b.keys)))
	var checks []row
	for _, r := range rows {
		switch {
		case r.software == baseline && r.label != noRecord: // it may be a release without records
		case r.label == importLabel:
			imports, err := b.imports(ctx)
			if err != nil {
				return "", fmt.Errorf("%s: %w", r.name(), err)
			}
			text += imports
		default:
			checks = append(checks, r)
		}
	}
	if len(checks) == 0 {
		return text, nil
	}
	tables, err := b.checkRecords(ctx, checks)
	return text + tables, err
}

// checkRecords compares the CPU time of RL.CHECK for random clients.
func (b *bench) checkRecords(ctx context.Context, rows []row) (text string, err error) {
	file, err := b.writeRecords(b.keys)
	if err != nil {
		return "", err
	}
	var targets []*target
	for _, r := range rows {
		t, err := b.startWithRecords(ctx, r, file)
		if err != nil {
			return "", fmt.Errorf("%s: %w", r.name(), err)
		}
		targets = append(targets, t)
	}
	if err := wait(ctx, 2*tailTime); err != nil { // as in startFilled
		return "", err
	}
	defer func(rounds int) { b.rounds = rounds }(b.rounds)
	b.rounds *= checksPerRound
	text = fmt.Sprintf("\nRounds of RL.CHECK: %d.\n", b.rounds)
	for _, pipeline := range b.pipelinesOr(1) {
		for _, t := range targets {
			t.load.pipeline = pipeline
		}
		if err := b.alternate(ctx, targets, takeTurn); err != nil {
			return "", err
		}
		text += results(pipelineTitle(pipeline), targets, over(targets, rlserver, noRecord))
	}
	return text, nil
}

// startWithRecords starts a server for r, imports the file if r needs records, and creates a bucket
// for each client.
func (b *bench) startWithRecords(ctx context.Context, r row, file string) (*target, error) {
	t, err := b.startRow(ctx, r)
	if err != nil {
		return nil, err
	}
	server := t.servers[0]
	if r.label != noRecord {
		if _, err := b.importFile(ctx, server, file); err != nil {
			return nil, err
		}
	}
	if err := b.fill(ctx, t); err != nil {
		return nil, err
	}
	if err := expectBuckets(ctx, server, b.keys); err != nil {
		return nil, err
	}
	t.load = b.turn(randomKeys(r.command, b.keys))
	return t, nil
}

// expectBuckets checks the number of buckets in the metrics, because DBSIZE omits those of policies.
func expectBuckets(ctx context.Context, node *process, want int) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, node.adminURL+"/metrics", nil)
	if err != nil {
		return err
	}
	request.Close = true
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer func() { _ = response.Body.Close() }()
	metrics, err := io.ReadAll(response.Body)
	if err != nil {
		return err
	}
	_, rest, _ := strings.Cut(string(metrics), "\nrlserver_keys ")
	value, _, _ := strings.Cut(rest, "\n")
	if got, err := strconv.ParseFloat(value, 64); err != nil || int(got) != want {
		return fmt.Errorf("%d clients have %q buckets", want, value)
	}
	return nil
}

// writeRecords writes a CSV file with the first n clients in random order, and returns its path.
func (b *bench) writeRecords(n int) (string, error) {
	text := []byte("client,tier,api_key\n")
	for _, client := range rand.Perm(n) {
		text = fmt.Appendf(text, "%s,paid,%s\n", keyName(client), apiKeyPrefix+keyName(client))
	}
	file := filepath.Join(b.dir, fmt.Sprintf("clients-%d.csv", n))
	return file, os.WriteFile(file, text, 0o600)
}

// commandCost is what a run of a subcommand took.
type commandCost struct {
	cpu  float64 // seconds
	peak int64   // resident bytes
}

// importFile runs "rlserver clients import".
func (b *bench) importFile(ctx context.Context, node *process, file string) (cost commandCost, err error) {
	b.logf("importing %s", filepath.Base(file))
	cmd := command(ctx, b.programs[rlserver], "clients", "import", "--url", node.adminURL, file)
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	if err := cmd.Start(); err != nil {
		return cost, err
	}
	// The peak that Wait reports is at least that of this program, so /proc is read until the command has ended.
	for wait(ctx, 10*time.Millisecond) == nil {
		peak, ended := peakBytes(cmd.Process.Pid)
		if ended != nil {
			break
		}
		cost.peak = peak
	}
	if err := cmd.Wait(); err != nil {
		return cost, fmt.Errorf("clients import: %w\n%s", err, bytes.TrimSpace(out.Bytes()))
	}
	cost.cpu = (cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()).Seconds()
	return cost, nil
}
