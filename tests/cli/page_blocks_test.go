package cli_test

import (
	"html"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

func TestPageLinksToTheBlocksAroundAnAddress(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		n := standalone(t)
		for _, block := range []string{"192.0.2.0/24", "192.0.2.9", "2001:db8::/32", "--from " + fileWith(t, "drop.txt", "192.0.0.0/16")} {
			expectRun(t, n, "block "+block, 0)
		}
		open := func(path string) string {
			_, page := servertest.HTTPGet(t, "http://"+n.AdminAddr+path, "", "")
			return page
		}
		link := regexp.MustCompile(`<a class="button" href="([^"]+)">Unblock the <bdi>([^<]+)</bdi>`)
		const button = `<button id="unblock">`
		for query, want := range map[string]string{
			"client=192.0.2.7":   "list drop, range 192.0.2.0/24",
			"client=192.0.2.9":   "its own, list drop, range 192.0.2.0/24",
			"client=2001:db8::7": "range 2001:db8::/32",
			"range=192.0.2.0/24": "its own, list drop",
			"list=drop":          "its own",
			"client=203.0.113.7": "",
		} {
			var got []string
			page := open("/?" + query)
			if strings.Contains(page, button) {
				got = append(got, "its own")
			}
			for _, found := range link.FindAllStringSubmatch(page, -1) {
				if got = append(got, found[2]); !strings.Contains(open(html.UnescapeString(found[1])), button) {
					t.Errorf("%s: the page of the %s cannot unblock it", query, found[2])
				}
			}
			if slices.Sort(got); strings.Join(got, ", ") != want {
				t.Errorf("%s: the page offers to unblock %q, want %s", query, got, want)
			}
		}
	})
}
