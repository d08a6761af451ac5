package servertest

import (
	"bufio"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

// Visitors is the table client/testdata/visitors.json, which describes itself. Its strings are expanded.
type Visitors struct {
	PolicyFile string     // in JSON
	Commands   [][]string // store the records and use up the policies
	Requests   []Visit
}

// Visit is one request of Visitors.
type Visit struct {
	Method, Target string
	Client, Tier   string
	Attrs          map[string]string
	Authorization  []string
	Status         int // 200, 400 or 429
}

// tableText is a string of the table.
type tableText string

var repetition = regexp.MustCompile(`\{(\d+) (.)\}`)

func (t tableText) expand() string {
	var latin1 []byte
	for _, c := range repetition.ReplaceAllStringFunc(string(t), func(match string) string {
		found := repetition.FindStringSubmatch(match)
		times, _ := strconv.Atoi(found[1]) // the pattern allows only digits
		return strings.Repeat(found[2], times)
	}) {
		latin1 = append(latin1, byte(c))
	}
	return string(latin1)
}

func expandAll(texts ...tableText) (all []string) {
	for _, text := range texts {
		all = append(all, text.expand())
	}
	return all
}

// ReadVisitors reads the table, given the root of the module.
func ReadVisitors(tb testing.TB, root string) Visitors {
	tb.Helper()
	var table struct {
		Policies json.RawMessage
		Records  []struct {
			Name, Tier tableText
			Keys       []tableText `json:"api_keys"`
		}
		UsedUp   [][]tableText `json:"used_up"`
		Requests []tableRequest
	}
	text, err := os.ReadFile(filepath.Join(root, "client/testdata/visitors.json"))
	if err == nil {
		err = json.Unmarshal(text, &table)
	}
	if err != nil {
		tb.Fatal(err)
	}
	v := Visitors{PolicyFile: `{"policies": ` + string(table.Policies) + "}"}
	for _, r := range table.Records {
		command := expandAll("RL.CLIENT.SET", r.Name, "TIER", r.Tier)
		for _, key := range r.Keys {
			command = append(command, "APIKEY", key.expand())
		}
		v.Commands = append(v.Commands, command)
	}
	for _, args := range table.UsedUp {
		v.Commands = append(v.Commands, append([]string{"RL.CHECK"}, expandAll(args...)...))
	}
	for _, r := range table.Requests {
		v.Requests = append(v.Requests, r.visit())
	}
	return v
}

type tableRequest struct {
	Request, Client, Tier tableText
	Attrs                 map[string]tableText
	Authorization         []tableText
	Outcome               string
}

func (r *tableRequest) visit() Visit {
	statuses := map[string]int{"passes": http.StatusOK, "400": http.StatusBadRequest, "limited": http.StatusTooManyRequests}
	v := Visit{
		Client: "visitor", Tier: r.Tier.expand(), Attrs: map[string]string{},
		Authorization: expandAll(r.Authorization...), Status: statuses[r.Outcome],
	}
	v.Method, v.Target, _ = strings.Cut(r.Request.expand(), " ")
	if r.Client != "" {
		v.Client = r.Client.expand()
	}
	for name, value := range r.Attrs {
		v.Attrs[name] = value.expand()
	}
	return v
}

// Command sends a command with any bytes in its arguments on a new connection, and returns the first line of
// the reply. For an array, it returns that of the first element.
func Command(tb testing.TB, addr string, args ...string) string {
	tb.Helper()
	conn, err := net.DialTimeout("tcp", addr, Timeout)
	if err != nil {
		tb.Fatal(err)
	}
	defer conn.Close()
	request := fmt.Appendf(nil, "*%d\r\n", len(args))
	for _, arg := range args {
		request = fmt.Appendf(request, "$%d\r\n%s\r\n", len(arg), arg)
	}
	_, err = conn.Write(request)
	in, line := bufio.NewReader(conn), "*"
	for err == nil && line[0] == '*' {
		line, err = in.ReadString('\n')
	}
	if err != nil {
		tb.Fatal(err)
	}
	return strings.TrimSpace(line)
}

// Prepare sends v.Commands to a server that has the policies.
func (v *Visitors) Prepare(tb testing.TB, addr string) {
	tb.Helper()
	for _, command := range v.Commands {
		if reply := Command(tb, addr, command...); reply[0] != ':' || reply == ":0" {
			tb.Fatalf("%.40q: %s", command, reply)
		}
	}
}
