package client_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/redis/rueidis"

	"github.com/rlserver/rlserver/client"
	"github.com/rlserver/rlserver/internal/base/address"
	"github.com/rlserver/rlserver/internal/base/rangeset"
)

func TestAllowListIsFetchedWithoutItsRanges(t *testing.T) {
	t.Parallel()
	networks := make([]string, 100_001)
	for i := range networks {
		networks[i] = fmt.Sprintf("2001:%x:%x::/48", i>>16, i&0xffff)
	}
	list := rangeset.Parse(networks, address.ParseRange).Text()
	s := newServerWith(t, "/v1/policies/allowlist:office",
		`{"exempt": true, "attr": {"address": "`+list+`"}}`, http.StatusCreated, "office")
	c := newClient(t, client.Options{Addrs: []string{s.addr}})
	learn(t, c, from("2001:1:7::1", "/"), "allowlist:office")

	raw, err := rueidis.NewClient(rueidis.ClientOption{InitAddress: []string{s.addr}, DisableCache: true})
	if err != nil {
		t.Fatal(err)
	}
	defer raw.Close()
	info, _ := raw.Do(t.Context(), raw.B().Info().Build()).ToString()
	_, value, _ := strings.Cut(info, "total_net_output_bytes:")
	var sent int
	if _, err := fmt.Sscan(value, &sent); err != nil || sent >= len(list) {
		t.Errorf("the server has sent %d bytes, and the list has %d; %v", sent, len(list), err)
	}
}
