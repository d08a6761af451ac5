package account

import (
	"testing"

	"github.com/rlserver/rlserver/internal/base/wire"
	"github.com/rlserver/rlserver/policy"
)

func TestTermsKeepTheirFlags(t *testing.T) {
	for _, sent := range []bool{false, true} {
		for _, mayBeGrant := range []bool{false, true} {
			want := Terms{Plan: policy.Plan{Name: "pro", Limit: 1000, Sent: sent}, Former: Former{Limit: 1050, MayBeGrant: mayBeGrant}}
			r := wire.NewReader(want.Append(nil))
			if got := ReadTerms(&r); got != want || r.Err() != nil {
				t.Errorf("got %+v and %v, want %+v", got, r.Err(), want)
			}
		}
	}
}
