package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// input is the data of the suite wide. Each client has a bucket of RL.ALLOW, and one of each of two policies. Every tenth
// has a record. The other policies limit one route each, and an Envoy domain has as many rules.
type input struct {
	clients int
	dir     string // with the files that wide.txt names
}

func (in input) records() int  { return in.clients / 10 }
func (in input) policies() int { return in.clients / 50 }
func (in input) pad() string   { return strings.Repeat("x", in.clients/500) }

// counts returns the numbers for the units of wide.txt.
func (in input) counts() map[string]int {
	return map[string]int{"clients": in.clients, "records": in.records(), "policies": in.policies(), "buckets": 3 * in.clients}
}

const widePolicies = `policies:
  - {name: rate, limit: 10000, window: 300d}
  - {name: month, limit: 1000000, window: 1mo, algo: fixed-window, scope: month}
`

func (b *bench) writeInput(ctx context.Context, clients int) (in input, err error) {
	in = input{clients: clients, dir: filepath.Join(b.dir, fmt.Sprint("wide-", clients))}
	policies := []byte(widePolicies)
	domains := []byte(benchDomains + "\n---\ndomain: routes\ndescriptors:\n")
	for i := range in.policies() - 2 {
		policies = fmt.Appendf(policies, "  - {name: thing-%d, endpoint: GET /api/v1/thing-%[1]d/*, limit: 10000, window: 1h}\n", i)
		domains = fmt.Appendf(domains, "  - {key: path, value: /thing-%d, rate_limit: {unit: hour, requests_per_unit: 100}}\n", i)
	}
	var log bytes.Buffer
	records, err := b.writeRecords(in.records())
	if err := errors.Join(err, writeAccessLog(ctx, &log, clients), os.Mkdir(in.dir, 0o700)); err != nil {
		return in, err
	}
	err = os.Rename(records, filepath.Join(in.dir, "clients.csv"))
	for name, text := range map[string][]byte{
		"policies.yaml": policies, "domains.yaml": domains, "access.log": log.Bytes(),
		"ranges.txt": []byte(strings.Join(newBlocklist(in.records(), 0).rangeTexts(), "\n")),
		"nginx.conf": []byte("http {\n" + strings.Repeat("server { location / { return 200; } }\n", in.policies()) + "}\n"),
	} {
		err = errors.Join(err, os.WriteFile(filepath.Join(in.dir, name), text, 0o600))
	}
	if err != nil {
		return in, err
	}
	s, err := b.openSite(ctx, rlserver, onEmptyNode, in)
	if err != nil {
		return in, err
	}
	defer s.close()
	return in, errors.Join(s.fill(ctx, plainJob, wantDecision()), s.do(ctx, "rlserver backup buckets.backup", 0))
}

// load gives the site's nodes the input.
func (s *site) load(ctx context.Context) error {
	return errors.Join(
		s.do(ctx, "rlserver policies apply --yes policies.yaml", 0),
		s.do(ctx, "rlserver envoy apply domains.yaml", 0),
		s.do(ctx, "rlserver clients import clients.csv", 0),
		s.fill(ctx, plainJob, wantDecision()),
		s.fill(ctx, "RL.CHECK $KEY", wantPolicy("")),
		wait(ctx, 2*tailTime), // as in startFilled
	)
}

// fill sends a command for each client.
func (s *site) fill(ctx context.Context, command string, want []string) error {
	words := strings.Fields(strings.ReplaceAll(command, "$KEY", anyKey))
	_, err := load{source: distinctKeys(words), pipeline: usualPipeline, requests: s.clients}.run(ctx, s.nodes[:1], want)
	return err
}
