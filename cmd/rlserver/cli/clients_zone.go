package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rlserver/rlserver/cmd/rlserver/cli/recordfile"
	"github.com/rlserver/rlserver/internal/base/calendar"
	"github.com/rlserver/rlserver/policy"
)

// A record's anchor is a local time in the ZONE of each policy. This file finds the zone to which the instants
// of a file are converted.

func (im *importer) setZone(name string) error {
	if im.zone = calendar.ZoneName(name); im.zone == "" {
		return errors.New("want " + calendar.ZoneSyntax)
	}
	return nil
}

func (im *importer) findZone(ctx context.Context) (*time.Location, error) {
	im.zoneUsed = true
	rules, err := im.server.policies(ctx) // a user with only @clients cannot read them
	zones := recordfile.AnchorZones(rules)
	switch {
	case im.zone != "" && len(zones) > 0 && !slices.Contains(zones, im.zone):
		return nil, fmt.Errorf("--policy-zone is %s, but the policies with months have ZONE %s",
			im.zone, strings.Join(zones, " and "))
	case im.zone != "":
		return time.LoadLocation(im.zone)
	case err != nil:
		return nil, fmt.Errorf("its anchors need the ZONE of the policies, from --policy-zone or the server: %w", err)
	case len(zones) == 0:
		im.warnings = append(im.warnings, "no policy has a window in months yet, so anchors are stored in UTC; "+
			"for another ZONE, add --policy-zone")
	}
	zone, err := commonZone(rules)
	if err != nil {
		return nil, fmt.Errorf("%w; choose one with --policy-zone", err)
	}
	return zone, nil
}

// commonZone returns the zone of all rules that follow anchors, or UTC if there are none.
func commonZone(rules []*policy.Rule) (*time.Location, error) {
	zones := recordfile.AnchorZones(rules)
	if len(zones) > 1 {
		return nil, fmt.Errorf("an anchor can be converted to only one zone, but the policies with months have ZONE %s",
			strings.Join(zones, " and "))
	}
	return time.LoadLocation(cmp.Or(zones...))
}

func inZoneOf(rules []*policy.Rule) recordfile.Options {
	return recordfile.Options{Zone: func() (*time.Location, error) { return commonZone(rules) }}
}
