package label

import (
	"strings"
	"testing"
)

func TestReplace(t *testing.T) {
	const long = "T0A9xq7Lm2Zp4Rc8"
	for _, c := range []struct{ name, value, want string }{
		{"token", "x", "*"},
		{"X-Api-Key", "x", "*"},
		{"Ocp-Apim-Subscription-Key", "x", "*"},
		{"accessToken", "x", "*"},
		{"SESSION_ID", "x", "*"},
		{"query.key", "x", "*"},
		{"token", "", ""},
		{"generic_key", "slow", "slow"},
		{"tokens", "4000", "4000"},
		{"author", "ada", "ada"},
		{"user", long, long},
		{"path.1", long, "*"},
		{"path.1", long[1:], long[1:]},
		{"query.q", "a phrase of some length", "*"},
		{"endpoint", "POST /hooks/" + long + "/run", "POST /hooks/*/run"},
		{"endpoint", "/u/550e8400-e29b-41d4-a716-446655440000", "/u/*"},
		{"endpoint", "/bot/qwertyuiopasdfghjklz", "/bot/*"},
		{"endpoint", "/reset-your-password/getCustomerOrders", "/reset-your-password/getCustomerOrders"},
		{"endpoint", "/google.pubsub.v1.Publisher/Publish", "/google.pubsub.v1.Publisher/Publish"},
		{"endpoint", "/sales-report-2027-01-a.csv", "/sales-report-2027-01-a.csv"},
		{"path", "/a?sig=" + long + "&b=1", "/a?sig=*&b=1"},
	} {
		got := Replace([]byte(c.name), []byte(c.value), func([]byte) []byte { return []byte("*") })
		if string(got) != c.want {
			t.Errorf("%s=%s: got %s, want %s", c.name, c.value, got, c.want)
		}
	}
}

// Stored keys have these labels, so they must never change.
func TestLabels(t *testing.T) {
	const label, hash = "sha256:9f86d081884c-04d2", "sha256:9f86d081884c7d659a2feaa0c55ad015a3bf4f1b2b0b822cd15d6c15b0f00a08"
	for secret, want := range map[string]string{"test": label, "Bearer test": label, label: label, hash: hash} {
		if got := Of([]byte(secret), 1234); string(got) != want || string(Stem([]byte(secret))) != label[:stemSize] {
			t.Errorf("%s: got %s, want %s", secret, got, want)
		}
	}
	if slot := Slot([]byte("sha256:GET /a/" + label + "/b")); slot != 1234 {
		t.Errorf("the slot is %d", slot)
	}
	for _, secret := range []string{label + "x", "x" + label, hash + "0", strings.ToUpper(label), "sha256:9f86d081884c-4000"} {
		if got := Of([]byte(secret), 1); string(got) == secret || !Is(got) {
			t.Errorf("%s only resembles a label, but has become %s", secret, got)
		}
	}
}
