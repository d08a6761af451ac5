package upgrade_test

import (
	"bufio"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// ask sends a request of a script, and returns the reply in the script's form.
func (n *node) ask(request string) (string, error) {
	n.inService.Lock()
	defer n.inService.Unlock()
	words := arguments(request)
	switch words[0] {
	case "GET":
		return n.askAdmin(words[1])
	case "envoy":
		return n.askEnvoy(words[1], words[2], words[4])
	case "proxy":
		return n.askForwardAuth(words[1], words[2])
	}
	reply, err := n.send(words...)
	if err != nil {
		return "", err
	}
	switch words[0] {
	case "RL.ALLOW", "RL.CHECK":
		return describeDecision(reply.([]any)), nil
	case "TTL":
		return hours(reply, "s"), nil
	case "INFO":
		return strings.Join(strings.Fields(strings.ReplaceAll(reply.(string), ":", "=")), " "), nil
	}
	return strings.Join(describe("", reply), " "), nil
}

// arguments returns the words of a request without their quotes.
func arguments(request string) []string {
	words := split(request)
	for i, word := range words {
		if plain, err := strconv.Unquote(word); err == nil {
			words[i] = plain
		}
	}
	return words
}

// send sends a command in RESP3. The reply consists of strings, slices, maps and nil.
func (n *node) send(words ...string) (any, error) {
	command := fmt.Sprintf("*%d\r\n", len(words))
	for _, word := range words {
		command += fmt.Sprintf("$%d\r\n%s\r\n", len(word), word)
	}
	if err := n.client.SetDeadline(time.Now().Add(patience)); err != nil {
		return nil, err
	}
	if _, err := io.WriteString(n.client, command); err != nil {
		return nil, err
	}
	return readReply(n.client.Reader)
}

func readReply(r *bufio.Reader) (any, error) {
	line, err := r.ReadString('\n')
	if err != nil {
		return nil, err
	}
	kind, text := line[0], strings.TrimSuffix(line[1:], "\r\n")
	switch kind {
	case '-':
		return nil, errors.New(text)
	case '_':
		return nil, nil
	case '+', ':':
		return text, nil
	}
	size, err := strconv.Atoi(text)
	if err != nil {
		return nil, fmt.Errorf("no reply begins like %q", line)
	}
	switch kind {
	case '*':
		return readReplies(r, size)
	case '%':
		pairs, err := readReplies(r, 2*size)
		fields := map[string]any{}
		for pair := range slices.Chunk(pairs, 2) {
			fields[pair[0].(string)] = pair[1]
		}
		return fields, err
	}
	bulk := make([]byte, size+len("\r\n"))
	_, err = io.ReadFull(r, bulk)
	return string(bulk[:size]), err
}

func readReplies(r *bufio.Reader, count int) (replies []any, err error) {
	replies = make([]any, count)
	for i := range replies {
		if replies[i], err = readReply(r); err != nil {
			return nil, err
		}
	}
	return replies, nil
}

// describe returns a word such as previous.used=5 for each value of a reply. A long list or text becomes a hash.
func describe(name string, value any) (words []string) {
	const mostValues, mostBytes = 20, 200
	switch value := value.(type) {
	case map[string]any:
		for _, key := range slices.Sorted(maps.Keys(value)) {
			words = append(words, describe(strings.TrimPrefix(name+"."+key, "."), value[key])...)
		}
		return words
	case []any:
		if len(value) > mostValues {
			return describe(name, fmt.Sprintf("%d values, sha256 %x", len(value), sha256.Sum256(fmt.Append(nil, value))))
		}
		for _, item := range value {
			words = append(words, describe(name, item)...)
		}
		return words
	case string:
		if len(value) > mostBytes {
			value = fmt.Sprintf("%d bytes, sha256 %x", len(value), sha256.Sum256([]byte(value)))
		}
		if strings.ContainsAny(value, ` "`) {
			value = strconv.Quote(value)
		}
		return []string{strings.TrimPrefix(name+"="+value, "=")}
	}
	return describe(name, "null")
}

// hours rounds a time to hours, so that the minutes of a test do not change it.
func hours(number any, unit string) string {
	if number == "-1" {
		return "never"
	}
	span, _ := time.ParseDuration(fmt.Sprint(number) + unit)
	return fmt.Sprintf("%.0fh", span.Hours())
}

func describeDecision(values []any) string {
	text := fmt.Sprintf("allowed=%s limit=%s remaining=%s wait=%s reset=%s",
		values[0], values[1], values[2], hours(values[3], "ms"), hours(values[4], "ms"))
	if len(values) > 5 {
		text += " " + describe("policy", values[5])[0]
	}
	return text
}

// fetch sends an HTTP request, with the names and values of its headers in turn. A denial is no error.
func (n *node) fetch(method, url, body string, headers ...string) (*http.Response, []byte, error) {
	request, err := http.NewRequest(method, url, strings.NewReader(body))
	if err != nil {
		return nil, nil, err
	}
	for header := range slices.Chunk(headers, 2) {
		request.Header.Set(header[0], header[1])
	}
	response, err := n.web.Do(request)
	if err != nil {
		return nil, nil, err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK && response.StatusCode != http.StatusTooManyRequests {
		err = fmt.Errorf("%s: %s", response.Status, text)
	}
	return response, text, err
}

func (n *node) adminURL() string { return "http://" + n.AdminAddr }

func (n *node) askAdmin(path string) (string, error) {
	_, body, err := n.fetch(http.MethodGet, n.adminURL()+path, "")
	if err == nil && strings.HasPrefix(path, "/v1/history") {
		return describeHistory(body)
	}
	return strings.TrimSpace(string(body)), err
}

// describeHistory returns a line for each change, which begins with its ID, and a line for each of its edits.
func describeHistory(body []byte) (string, error) {
	var history struct {
		Changes []struct {
			ID                     int64
			TimeMS                 int64 `json:"time_ms"`
			User, Entrance, Action string
			Edits                  []struct{ Text string }
		}
	}
	err := json.Unmarshal(body, &history)
	var lines []string
	for _, c := range history.Changes {
		at := time.UnixMilli(c.TimeMS).UTC().Format(time.RFC3339Nano)
		lines = append(lines, fmt.Sprintf("%d %s %s by %s (%s)", c.ID, at, c.Action, c.User, c.Entrance))
		for _, edit := range c.Edits {
			lines = append(lines, "  "+sameWords(edit.Text))
		}
	}
	return strings.Join(lines, "\n"), err
}

var removedWord = regexp.MustCompile(`( {2}|, )no ([A-Z][^,\n]*)`)

// sameWords rewrites the phrases of a history that differ between releases: 0.4.0 does not say "at least", and
// releases before 0.7.0 say "no MODE shadow" for "MODE shadow removed".
func sameWords(edit string) string {
	edit = strings.ReplaceAll(edit, "units erased: at least ", "units erased: ")
	return removedWord.ReplaceAllString(edit, "$1$2 removed")
}

func (n *node) askEnvoy(domain, user, cost string) (string, error) {
	const call = `{"domain": %q, "descriptors": [{"entries": [{"key": "user", "value": %q}], "hitsAddend": %s}]}`
	response, body, err := n.fetch(http.MethodPost, "http://"+n.HTTPAddr+"/json", fmt.Sprintf(call, domain, user, cost))
	if err != nil {
		return "", err
	}
	var reply struct {
		Statuses []struct{ LimitRemaining int64 }
	}
	if err := json.Unmarshal(body, &reply); err != nil || len(reply.Statuses) != 1 {
		return "", fmt.Errorf("/json answered %s", body)
	}
	allowed := 0
	if response.StatusCode == http.StatusOK {
		allowed = 1
	}
	return fmt.Sprintf("allowed=%d remaining=%d", allowed, reply.Statuses[0].LimitRemaining), nil
}

var rateLimitHeader = regexp.MustCompile(`^"(.*)";a=(\d+)`)

func (n *node) askForwardAuth(address, path string) (string, error) {
	response, _, err := n.fetch(http.MethodGet, "http://"+n.HTTPAddr+"/v1/forward-auth?client=address", "",
		"X-Forwarded-For", address, "X-Forwarded-Method", http.MethodGet, "X-Forwarded-Uri", path)
	if err != nil {
		return "", err
	}
	found := rateLimitHeader.FindStringSubmatch(response.Header.Get("RateLimit"))
	if found == nil {
		return "", fmt.Errorf("no policy is named in %v", response.Header)
	}
	return fmt.Sprintf("policy=%s remaining=%s", found[1], found[2]), nil
}
