package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	_ "github.com/envoyproxy/go-control-plane/envoy/service/auth/v3" // registers the service for callGRPC
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	_ "google.golang.org/grpc/health/grpc_health_v1" // as above
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/dynamicpb"
)

// longPipeline is the number of commands that the suite wide sends at once.
const longPipeline = 256

// site is the nodes of a section of wide.txt, with connections to the first.
type site struct {
	input
	section string
	program string
	nodes   []*process

	resp    net.Conn
	replies *bufio.Reader
	http    http.Client
	grpc    *grpc.ClientConn

	subcommandCPU float64 // seconds so far
}

func (b *bench) openSite(ctx context.Context, of software, section string, in input) (_ *site, err error) {
	s := &site{input: in, section: section, program: b.programs[of], http: http.Client{Transport: new(http.Transport)}}
	if section == onCluster {
		s.nodes, _, err = b.startCluster(ctx, of, clusterNodes)
	} else {
		s.nodes = make([]*process, 1)
		s.nodes[0], err = b.start(ctx, of, "--http-addr", anyAddr, "--grpc-addr", anyAddr)
	}
	if err != nil {
		return nil, err
	}
	if s.resp, err = new(net.Dialer).DialContext(ctx, "tcp", s.nodes[0].addr); err != nil {
		return nil, err
	}
	s.replies = bufio.NewReader(s.resp)
	if section == onNode {
		s.grpc, err = grpc.NewClient(s.nodes[0].flag("--grpc-addr"), grpc.WithTransportCredentials(insecure.NewCredentials()))
	}
	if err == nil && section != onEmptyNode {
		err = s.load(ctx)
	}
	return s, err
}

// close stops the nodes. s may be nil.
func (s *site) close() {
	if s == nil {
		return
	}
	if s.grpc != nil {
		_ = s.grpc.Close() // nothing is left to send
	}
	_ = s.resp.Close()
	s.http.CloseIdleConnections()
	for _, p := range s.nodes {
		p.stop()
	}
}

// repeat runs a job at least once, and until duration has passed. The sample has the CPU time of the nodes and the
// subcommands. The latter count as its front.
func (s *site) repeat(ctx context.Context, j job, duration time.Duration) (result sample, err error) {
	before, err := cpuSeconds(s.nodes...)
	s.subcommandCPU = 0
	steps, began := j.steps(), time.Now()
	for batch, again := 1, true; again && err == nil; again = time.Since(began) < duration && j.section != onEmptyNode {
		if j.table() == "commands" {
			err = s.sendCommands(steps, batch)
			result.requests += float64(batch)
			batch = min(2*batch, longPipeline) // a slow command must not run that often
			continue
		}
		key := rand.IntN(s.clients)
		for _, step := range steps {
			err = errors.Join(err, s.do(ctx, step, key))
		}
		result.requests++
	}
	result.seconds = time.Since(began).Seconds()
	after, failure := cpuSeconds(s.nodes...)
	result.setEffort(effort{nodes: before}, effort{nodes: after, front: s.subcommandCPU})
	return result, errors.Join(err, failure)
}

// do runs one step for the client with the number key.
func (s *site) do(ctx context.Context, step string, key int) error {
	if strings.Contains(step, "$CHANGE") {
		history, err := s.request(ctx, s.nodes[0].adminURL, "GET /v1/history?count=1")
		id := regexp.MustCompile(`"id": ?(\d+)`).FindSubmatch(history)
		if id == nil {
			return errors.Join(err, fmt.Errorf("the history has no change: %s", history))
		}
		step = strings.ReplaceAll(step, "$CHANGE", string(id[1]))
	}
	kind, rest, _ := strings.Cut(s.expand(step, keyName(key)), " ")
	var err error
	switch kind {
	case "admin":
		_, err = s.request(ctx, s.nodes[0].adminURL, rest)
	case "api":
		_, err = s.request(ctx, "http://"+s.nodes[0].flag("--http-addr"), rest)
	case "grpc":
		err = s.callGRPC(ctx, rest)
	case "rlserver":
		err = s.runSubcommand(ctx, strings.Fields(rest))
	default:
		err = s.sendCommands([]string{step}, 1)
	}
	return err
}

func (s *site) expand(step, key string) string {
	return strings.ReplaceAll(strings.ReplaceAll(step, "$KEY", key), "$PAD", s.pad())
}

// sendCommands sends the commands for each of several random clients in one pipeline, and reads the replies.
func (s *site) sendCommands(commands []string, clients int) error {
	var templates []template
	for _, command := range commands {
		line := csv.NewReader(strings.NewReader(s.expand(command, anyKey)))
		line.Comma = ' '
		words, err := line.Read()
		if err != nil {
			return err
		}
		templates = append(templates, newTemplate(words))
	}
	var pipeline []byte
	for range clients {
		key := rand.IntN(s.clients)
		for _, t := range templates {
			pipeline = t.append(pipeline, key)
		}
	}
	_, failed := s.resp.Write(pipeline)
	for range clients * len(commands) {
		if _, err := readReply(s.replies); failed == nil {
			failed = err
		}
	}
	return failed
}

// request sends "METHOD PATH [BODY]", and returns the response's body. The headers are those that forward-auth needs.
func (s *site) request(ctx context.Context, server, text string) (_ []byte, err error) {
	parts := append(strings.SplitN(text, " ", 3), "")
	body, bodyType := []byte(parts[2]), "application/json"
	if file, found := strings.CutPrefix(parts[2], "@"); found {
		bodyType = "application/yaml"
		if body, err = os.ReadFile(filepath.Join(s.dir, file)); err != nil {
			return nil, err
		}
	}
	request, err := http.NewRequestWithContext(ctx, parts[0], server+parts[1], bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	request.Header = http.Header{
		"Content-Type": {bodyType}, "X-Forwarded-For": {address(rand.IntN(s.records()))},
		"X-Forwarded-Method": {"GET"}, "X-Forwarded-Uri": {"/" + s.pad()}, "X-Forwarded-Host": {"bench"},
	}
	response, err := s.http.Do(request)
	if err != nil {
		return nil, err
	}
	if body, err = io.ReadAll(response.Body); response.StatusCode >= http.StatusMultipleChoices {
		err = fmt.Errorf("the status is %s: %.300s", response.Status, body)
	}
	return body, errors.Join(err, response.Body.Close())
}

// callGRPC sends "METHOD JSON".
func (s *site) callGRPC(ctx context.Context, text string) error {
	name, body, _ := strings.Cut(text, " ")
	found, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(name))
	if err != nil {
		return err
	}
	method := found.(protoreflect.MethodDescriptor)
	request := dynamicpb.NewMessage(method.Input())
	if err := protojson.Unmarshal([]byte(body), request); err != nil {
		return err
	}
	path := fmt.Sprintf("/%s/%s", method.Parent().FullName(), method.Name())
	return s.grpc.Invoke(ctx, path, request, dynamicpb.NewMessage(method.Output()))
}

// runSubcommand gives a subcommand the first node's address in its environment, so that it never asks another server.
func (s *site) runSubcommand(ctx context.Context, args []string) error {
	var stderr strings.Builder
	cmd := command(ctx, s.program, args...)
	cmd.Dir, cmd.Stderr = s.dir, &stderr
	admin := s.nodes[0].adminURL
	cmd.Env = append(serverEnv(os.Environ()), "RLSERVER_CLI_URL="+admin, "RLSERVER_ADMIN_ADDR="+strings.TrimPrefix(admin, "http://"))
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("%w: %.600s", err, &stderr)
	}
	s.subcommandCPU += (cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()).Seconds()
	return nil
}
