package input

import (
	"fmt"
	"strings"
	"testing"
)

func TestCheckAPIKey(t *testing.T) {
	for want, keys := range map[string][]string{
		"is masked": {
			"sk-...k1ab", "sk_live_****abcd", "sk-…k1ab", "•••", "●●●●1234", "***", "abcd...", "[REDACTED]",
			"sk_live_xxxxxxxxabcd", "XXXX-XXXX-XXXX-1234", "sk-xxx",
		},
		"missing value": {
			"undefined", "None", "null", "NULL", "NaN", "N/A", "n.a.", "#N/A", "<nil>", "<NA>", "(null)", "'None'", " none ",
			"-", "—", "?", `""`, "[]", "0", "FALSE", "[object Object]", "not set", "Bearer undefined", "sk_live_None",
			"YOUR_API_KEY",
		},
		"variable": {"${KEY}", "$API_KEY", "{{ key }}", "<api key>", "%KEY%"},
		"<nil>": {
			"k", "42", "secret", "key-of-initech", "sk_live_4eC39HqLyjxxxxWDarjtT1", "7|Zq1", "SG.a-b.c_d", "eyJh..Zm9v.YQ",
			"a+b/c==", "p*ss*$w{rd", "nullable-7", "nanny", "ключ", "0b5f1c1e-6a53-4f0e-9c1d-000000000000",
		},
	} {
		for _, key := range keys {
			if got := fmt.Sprint(CheckAPIKey(key)); !strings.Contains(got, want) {
				t.Errorf("%q: got %s, want %s", key, got, want)
			}
		}
	}
}
