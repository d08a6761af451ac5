package account

import (
	"testing"

	"github.com/rlserver/rlserver/internal/base/wire"
	"github.com/rlserver/rlserver/policy"
)

func TestTermsKeepTheirFlags(t *testing.T) {
	for _, sent := range []bool{false, true} {
		for _, storedFlag := range []byte{0, flagRetired} {
			want := Terms{Plan: policy.Plan{Name: "pro", Limit: 1000, Sent: sent}, Former: Former{Limit: 1050}}
			stored := want.Append(nil)
			stored[len(wire.AppendBytes(nil, want.Plan.Name))] |= storedFlag
			r := wire.NewReader(stored)
			if got := ReadTerms(&r); got != want || r.Err() != nil {
				t.Errorf("got %+v and %v, want %+v", got, r.Err(), want)
			}
		}
	}
}
