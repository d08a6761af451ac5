package envoyconfig

import (
	"fmt"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/limit"
)

func TestOtherSpellingsAreNotStored(t *testing.T) {
	const (
		block = "domain: d\ncharge: allowed\non_error: %s\ndescriptors:\n- key: sliding-window-log\n  rate_limit:\n" +
			"    unit: hour\n    algo: %s # exact\n"
		json = `{"domain":"d","charge":"allowed","on_error":"%s","descriptors":[{"key":"k","rate_limit":{"unit":"hour","algo":"%s"}}]}` + "\n"
	)
	for _, format := range []string{block, json} {
		for _, c := range []struct{ onError, algo, storedOnError, storedAlgo string }{
			{"fail_open", "sliding-window-log", "fail_open", "sliding-log"},
			{"FAIL_CLOSED", "Sliding-Window-Counter", "fail_closed", "sliding-window"},
			{"LOCAL", "Sliding-Log", "LOCAL", "Sliding-Log"},
		} {
			domains, _ := parse(t, fmt.Sprintf(format, c.onError, c.algo))
			if want := fmt.Sprintf(format, c.storedOnError, c.storedAlgo); domains[0].Text != want {
				t.Errorf("got the text\n%s\nwant\n%s", domains[0].Text, want)
			}
		}
	}
}

func TestSpellingThatCannotBeReplacedIsRefused(t *testing.T) {
	for text, want := range map[string]string{
		"on_error: &a FAIL_OPEN": "line 3: on_error must be",
		"descriptors: [{key: k, rate_limit: {unit: hour, algo: &a sliding-window-log}}]": "line 3: algo must be",
	} {
		_, _, err := Parse([]byte("domain: d\ncharge: allowed\n"+text), limit.DefaultBounds())
		if err == nil || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("%s: got %v, want %s", text, err, want)
		}
	}
}

func TestCompileKeepsTheText(t *testing.T) {
	const text = "domain: d # algo: sliding-window-log\n"
	if d, err := Compile(text); err != nil || d.Text != text {
		t.Errorf("got %+v, %v", d, err)
	}
}
