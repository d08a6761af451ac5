package main

import (
	"strings"
	"testing"
)

func TestAccessLogIsRepeatable(t *testing.T) {
	var logs [2]strings.Builder
	for i := range logs {
		if err := writeAccessLog(t.Context(), &logs[i], 1000); err != nil {
			t.Fatal(err)
		}
	}
	if logs[0].String() != logs[1].String() {
		t.Error("two logs differ")
	}
	if n := strings.Count(logs[0].String(), "[10/Mar/2026:"); n != 1000 {
		t.Errorf("%d of 1000 lines are from the same day", n)
	}
}

func TestCheckCounted(t *testing.T) {
	for _, tt := range []struct {
		software software
		report   string
		ok       bool
	}{
		{rlserver, `{"requests":9,"skipped":0}`, true},
		{rlserver, `{"requests":9,"skipped":1}`, false},
		{rlserver, `{"requests":8,"skipped":0}`, false},
		{rlserver, `9 requests`, false},
		{goaccess, `{"general":{"valid_requests":9,"failed_requests":0},"requests":{}}`, true},
		{goaccess, `{"general":{"valid_requests":8,"failed_requests":1},"requests":{}}`, false},
	} {
		if err := checkCounted(tt.software, []byte(tt.report), 9); (err == nil) != tt.ok {
			t.Errorf("%s: got %v", tt.report, err)
		}
	}
}
