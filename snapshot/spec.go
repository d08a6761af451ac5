package snapshot

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/rlserver/rlserver/internal/base/calendar"
	"github.com/rlserver/rlserver/internal/base/wire"
	"github.com/rlserver/rlserver/limit"
)

// specCalendar is set in a spec's algorithm byte if the text of a calendar follows the spec.
const specCalendar = 128

// needsFormat2 reports whether a limit needs the newer kind of slot section (kindSlot2), because
// the original format cannot encode concurrency limits or calendars.
func needsFormat2(spec limit.Spec) bool {
	return spec.Algorithm == limit.Concurrency || spec.Calendar != nil
}

// checkSpec validates a spec against the widest bounds that any server configuration allows.
func checkSpec(spec limit.Spec) error {
	_, err := limit.StoredSpec(spec.Algorithm, spec.Limit, spec.Window, spec.Burst)
	switch {
	case err != nil:
	case spec.Burst < 1:
		err = wire.ErrRange
	case spec.Calendar == nil:
		return nil
	case spec.Algorithm != limit.FixedWindow:
		err = errors.New("only fixed-window can have a calendar")
	case len(spec.Calendar.Text) > calendar.MaxText:
		err = fmt.Errorf("a calendar may have at most %d bytes, got %d", calendar.MaxText, len(spec.Calendar.Text))
	default:
		return nil
	}
	return fmt.Errorf("snapshot: invalid spec: %w", err)
}

func appendSpec(buf []byte, spec limit.Spec) []byte {
	first := len(buf)
	buf = append(buf, byte(spec.Algorithm))
	buf = binary.AppendUvarint(buf, uint64(spec.Limit))
	buf = binary.AppendUvarint(buf, uint64(spec.Window))
	buf = binary.AppendUvarint(buf, uint64(spec.Burst))
	if spec.Calendar != nil {
		buf[first] |= specCalendar
		buf = wire.AppendBytes(buf, spec.Calendar.Text)
	}
	return buf
}

// spec decodes and validates the output of appendSpec.
func (d *decoder) spec() limit.Spec {
	first := d.Byte()
	spec := limit.Spec{
		Algorithm: limit.Algorithm(first &^ specCalendar),
		Limit:     d.AtMost(limit.MaxUnits),
		Window:    d.AtMost(limit.MaxWindow),
		Burst:     d.AtMost(limit.MaxUnits),
	}
	var err error
	if first&specCalendar != 0 {
		spec.Calendar, err = calendar.Parse(string(d.Take(int(d.AtMost(calendar.MaxText)))))
	}
	if err == nil {
		err = checkSpec(spec)
	}
	if err != nil {
		d.Fail(err)
	}
	return spec
}
