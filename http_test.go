package rlserver

import (
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/access"
	"github.com/rlserver/rlserver/internal/decide"
	"github.com/rlserver/rlserver/internal/httpapi"
)

type anyKey struct{}

func (anyKey) Reaches([]byte) bool { return true }

// serveHTTP serves the HTTP routes with engine until the test ends, and returns their address.
func serveHTTP(t *testing.T, engine *decide.Engine) string {
	t.Helper()
	server := httptest.NewServer(httpapi.New(httpapi.Config{
		Engine: engine, Log: slog.New(slog.DiscardHandler),
		Access: func(string, func() string) (access.User, error) { return anyKey{}, nil },
	}))
	t.Cleanup(server.Close)
	return server.Listener.Addr().String()
}

// forwardAuth asks about a visitor's GET of path, and returns the status with the problem's detail.
func forwardAuth(t *testing.T, addr, path string) string {
	t.Helper()
	r, err := http.NewRequest(http.MethodGet, "http://"+addr+"/v1/forward-auth?client=address", nil)
	noError(t, err)
	r.Header = http.Header{"X-Forwarded-For": {"192.0.2.7"}, "X-Forwarded-Method": {"GET"}, "X-Forwarded-Uri": {path}}
	response, err := http.DefaultClient.Do(r)
	noError(t, err)
	defer response.Body.Close()
	var problem struct{ Detail string }
	_ = json.NewDecoder(response.Body).Decode(&problem) // an allowed request has no body
	return fmt.Sprint(response.StatusCode, " ", problem.Detail)
}

// postAsJSON sends a RESP command to the JSON API, and formats the reply like the start of
// redisCLI's output.
func postAsJSON(t *testing.T, addr, command string) string {
	t.Helper()
	path, body := asJSON(t, command)
	response, err := http.Post("http://"+addr+path, "application/json", strings.NewReader(body))
	noError(t, err)
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	noError(t, err)
	var reply struct {
		Detail, Policy            string
		Granted, Limit, Remaining int64
		WaitMS                    int64 `json:"wait_ms"`
		ResetMS                   int64 `json:"reset_ms"`
		Refunded                  *int64
	}
	noError(t, json.Unmarshal(text, &reply))
	switch {
	case response.StatusCode == http.StatusBadRequest:
		return "ERR " + reply.Detail
	case response.StatusCode != http.StatusOK:
		return fmt.Sprint(response.StatusCode, " ", reply.Detail)
	case reply.Refunded != nil:
		return fmt.Sprint(*reply.Refunded, reply.Remaining)
	}
	return fmt.Sprintln(min(reply.Granted, 1), reply.Limit, reply.Remaining, reply.WaitMS, reply.ResetMS, reply.Policy)
}

// asJSON returns the path and the body of the request that means the same as a RESP command.
func asJSON(t *testing.T, command string) (path, body string) {
	t.Helper()
	words := regexp.MustCompile(`"[^"]*"|\S+`).FindAllString(command, -1)
	next := func() (word string) {
		word, words = strings.Trim(words[0], `"`), words[1:]
		return word
	}
	name := strings.ToLower(strings.TrimPrefix(next(), "RL."))
	fields, attrs := map[string]any{}, map[string]string{}
	switch name {
	case "allow":
		fields["key"], fields["limit"], fields["window"] = next(), json.Number(next()), next()
	case "check":
		fields["client"] = next()
	case "refund":
		fields["key"], fields["units"] = next(), json.Number(next())
	}
	for len(words) > 0 {
		switch option := strings.ToLower(next()); option {
		case "algo", "id", "tier", "endpoint", "policy":
			fields[option] = next()
		case "cost":
			fields[option] = json.Number(next())
		case "peek", "end":
			fields[option] = true
		case "atmost":
			fields["at_most"] = true
		case "attr":
			name := next()
			attrs[name], fields["attrs"] = next(), attrs
		default:
			fields["burst"] = json.Number(option)
		}
	}
	text, err := json.Marshal(fields)
	noError(t, err)
	return "/v1/" + name, string(text)
}

// inJSONWords returns the start of a RESP error with the names that the JSON API uses.
func inJSONWords(reply string) string {
	return strings.NewReplacer("ATMOST", "at_most", "COST", "cost", "TIER", "tier", "ID", "id", "ATTR", "entry of attrs").Replace(reply)
}
