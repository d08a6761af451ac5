package node

import (
	"strconv"
	"testing"

	"github.com/rlserver/rlserver/ops/acl"
)

func TestSpareLoginsKeepTheLatestUntilTheSwap(t *testing.T) {
	users := acl.PasswordUsers(nil, []string{"old", "new"}, nil)
	user, _ := users.Authenticate([]byte(acl.UserDefault), []byte("new"))
	var logins spareLogins
	const hosts = 100
	for i := range hosts {
		logins.add(user, place{strconv.Itoa(i), overRESP}, int64(i))
	}
	callers := logins.recent(hosts)[acl.UserDefault]
	if len(callers) != maxSpareCallers+1 {
		t.Errorf("got %d callers", len(callers))
	}
	for _, c := range callers {
		if c.Last < hosts-maxSpareCallers-1 {
			t.Errorf("%+v is not among the latest", c)
		}
	}
	acl.PasswordUsers(nil, []string{"new", "old"}, nil).TakeOver(users)
	if got := logins.recent(hosts); len(got) != 0 {
		t.Errorf("after the swap: %v", got)
	}
}
