package httprate

import (
	"net/http"
	"reflect"
	"testing"
	"time"
)

func TestBlockedResponse(t *testing.T) {
	for _, c := range []struct {
		wait   time.Duration
		header http.Header
		detail string
	}{
		{-1, http.Header{}, "This request is blocked."},
		{time.Hour, http.Header{"Retry-After": {"3600"}}, "Come back in 60 minutes."},
	} {
		header := http.Header{}
		WriteFields(header, &Decision{Policy: "block", Wait: c.wait, Reset: c.wait}, time.Unix(1, 0))
		if detail := Denied("block", 0, c.wait).Detail; detail != c.detail || !reflect.DeepEqual(header, c.header) {
			t.Errorf("wait %s: %q, %v", c.wait, detail, header)
		}
	}
}
