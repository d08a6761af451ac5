package transports

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// JSON sends a RESP command to the JSON API, and formats the reply like the start of
// RedisCLI's output.
func JSON(t *testing.T, addr, command string) string {
	t.Helper()
	path, body := asJSON(t, command)
	response, err := servertest.HTTPClient(t).Post("http://"+addr+path, "application/json", strings.NewReader(body))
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
		Usage                     json.RawMessage
	}
	noError(t, json.Unmarshal(text, &reply))
	switch {
	case response.StatusCode == http.StatusBadRequest:
		return "ERR " + reply.Detail
	case response.StatusCode != http.StatusOK:
		return fmt.Sprint(response.StatusCode, " ", reply.Detail)
	case reply.Usage != nil:
		return strings.Join(regexp.MustCompile(`\w+`).FindAllString(string(reply.Usage), -1), " ")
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
	case "check", "usage":
		fields["client"] = next()
	case "refund":
		fields["key"], fields["units"] = next(), json.Number(next())
	}
	for len(words) > 0 {
		switch option := strings.ToLower(next()); option {
		case "algo", "id", "tier", "endpoint", "uri", "address", "policy":
			fields[option] = next()
		case "apikey":
			fields["api_key"] = next()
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
