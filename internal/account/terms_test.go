package account

import (
	"testing"

	"github.com/rlserver/rlserver/internal/base/wire"
	"github.com/rlserver/rlserver/policy"
)

func TestTermsKeepTheirFlag(t *testing.T) {
	for _, sent := range []bool{false, true} {
		for _, retired := range []byte{0, flagRetired} {
			want := Terms{Plan: policy.Plan{Name: "pro", Limit: 1000, Sent: sent}, Former: Former{Limit: 1050}}
			encoded := want.Append(nil)
			encoded[1+len("pro")] |= retired
			r := wire.NewReader(encoded)
			if got := ReadTerms(&r); got != want || r.Err() != nil {
				t.Errorf("got %+v and %v, want %+v", got, r.Err(), want)
			}
		}
	}
}
