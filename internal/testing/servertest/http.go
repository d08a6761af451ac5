package servertest

import (
	"context"
	"io"
	"net/http"
	"strings"
	"testing"
)

// HTTPClient returns a client for the test's network that leaves no connection open.
func HTTPClient(t *testing.T) *http.Client {
	t.Helper()
	return &http.Client{Transport: &http.Transport{DialContext: SocketsOf(t).Dial, DisableKeepAlives: true}}
}

// HTTPGet fetches a URL, with basic authentication unless user is empty.
func HTTPGet(t *testing.T, url, user, password string) (status int, body string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), Timeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		t.Fatal(err)
	}
	if user != "" {
		request.SetBasicAuth(user, password)
	}
	response, err := HTTPClient(t).Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil {
		t.Fatal(err)
	}
	return response.StatusCode, string(text)
}

// ExpectPut sends body to url with HTTP PUT. It fails the test unless the response has the given
// status and its body contains want.
func ExpectPut(t *testing.T, url, body string, status int, want string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPut, url, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	reply, err := HTTPClient(t).Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer reply.Body.Close()
	if got, err := io.ReadAll(reply.Body); err != nil || reply.StatusCode != status || !strings.Contains(string(got), want) {
		t.Errorf("PUT %s: got %d %s, %v; want %d %s", url, reply.StatusCode, got, err, status, want)
	}
}
