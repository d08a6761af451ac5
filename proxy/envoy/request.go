package envoy

import (
	"fmt"
	"iter"

	common "github.com/envoyproxy/go-control-plane/envoy/extensions/common/ratelimit/v3"
	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy/envoyconfig"
	"github.com/rlserver/rlserver/proxy/access"
)

const (
	// A request with more descriptors is excessive. So is one with more descriptors and entries
	// together, which are counted before decoding: each needs 2 bytes on the wire, and 100 in memory.
	maxDescriptors = 1024
	maxParts       = 16 * maxDescriptors

	// overrideLabel is the rule label in the metrics of a descriptor that has its own limit.
	overrideLabel = "(override)"
	// policiesLabel is the rule label in the metrics of a call's check.
	policiesLabel = "(policies)"
)

// wireUnit is a unit of time in Envoy's messages.
type wireUnit = rls.RateLimitResponse_RateLimit_Unit

// wireUnits is indexed by envoyconfig.Unit.
var wireUnits = [...]wireUnit{
	envoyconfig.Second: rls.RateLimitResponse_RateLimit_SECOND,
	envoyconfig.Minute: rls.RateLimitResponse_RateLimit_MINUTE,
	envoyconfig.Hour:   rls.RateLimitResponse_RateLimit_HOUR,
	envoyconfig.Day:    rls.RateLimitResponse_RateLimit_DAY,
	envoyconfig.Week:   rls.RateLimitResponse_RateLimit_WEEK,
	envoyconfig.Month:  rls.RateLimitResponse_RateLimit_MONTH,
	envoyconfig.Year:   rls.RateLimitResponse_RateLimit_YEAR,
}

// invalid returns a decide.ErrInvalid that names a field of the request.
func invalid(field, format string, a ...any) error {
	return fmt.Errorf("%w: %s: %s", decide.ErrInvalid, field, fmt.Sprintf(format, a...))
}

// validate checks everything in a request that does not depend on its domain.
func validate(request *rls.RateLimitRequest) error {
	if request.GetDomain() == "" {
		return invalid("domain", "must not be empty")
	}
	if len(request.GetDescriptors()) == 0 {
		return invalid("descriptors", "got 0, want at least 1")
	}
	if len(request.GetDescriptors()) > maxDescriptors {
		return errExcessive
	}
	for i, d := range request.GetDescriptors() {
		if d.GetLimit() == nil {
			continue
		}
		unit, ok := overrideUnit(d.GetLimit())
		if !ok {
			return invalid(fmt.Sprintf("descriptors[%d].limit.unit", i), "got %v, want SECOND, MINUTE, HOUR, DAY, MONTH or YEAR", d.GetLimit().GetUnit())
		}
		most := limit.MaxWindow / unit.Length()
		if m := d.GetLimit().GetUnitMultiplier(); m != nil && (m.GetValue() == 0 || int64(m.GetValue()) > most) {
			return invalid(fmt.Sprintf("descriptors[%d].limit.unit_multiplier", i),
				"got %d, want 1 to %d with the unit %v, because a window has at most 366 days", m.GetValue(), most, unit)
		}
	}
	return nil
}

// checkCommands fails unless user may run the commands whose work request asks for. A descriptor's own
// limit replaces its bucket's spec, as RL.ALLOW does, and a faster one refills the bucket.
func checkCommands(user access.User, request *rls.RateLimitRequest) error {
	err := access.CheckCommand(user, "Authorization", access.Check)
	for _, d := range request.GetDescriptors() {
		if err == nil && d.GetIsNegativeHits() {
			err = access.CheckCommand(user, "is_negative_hits", access.Refund)
		}
		if err == nil && d.GetLimit() != nil {
			err = access.CheckCommand(user, "limit", access.Allow)
		}
	}
	return err
}

// overrideUnit returns the unit of a descriptor's own limit. Requests and responses number their
// units alike, but only responses have a name for the week.
func overrideUnit(override *common.RateLimitDescriptor_RateLimitOverride) (envoyconfig.Unit, bool) {
	for unit := envoyconfig.Second; unit <= envoyconfig.Year; unit++ {
		if wireUnits[unit] == wireUnit(override.GetUnit()) {
			return unit, true
		}
	}
	return 0, false
}

// overrideRule returns the rule for a descriptor's own limit, which validate has accepted.
func overrideRule(override *common.RateLimitDescriptor_RateLimitOverride) *envoyconfig.Rule {
	unit, _ := overrideUnit(override)
	requests, multiplier := override.GetRequestsPerUnit(), override.GetUnitMultiplier().GetValue()
	return &envoyconfig.Rule{
		Label: overrideLabel, Requests: requests, Unit: unit, Multiplier: multiplier,
		Spec: limit.Spec{
			Algorithm: limit.FixedWindow, Limit: int64(requests), Burst: int64(requests),
			Window: unit.Length() * int64(max(multiplier, 1)),
		},
	}
}

// unitsOf returns the units that a descriptor charges. Only the descriptor's own hits_addend can be
// 0, because the request's field cannot distinguish 0 from absent.
func unitsOf(request *rls.RateLimitRequest, d *common.RateLimitDescriptor) int64 {
	if own := d.GetHitsAddend(); own != nil {
		return int64(min(own.GetValue(), limit.MaxUnits))
	}
	return costOf(request)
}

func costOf(request *rls.RateLimitRequest) int64 { return int64(max(request.GetHitsAddend(), 1)) }

// Field numbers in a request, a descriptor and an entry.
const descriptorsField, entriesField, valueField = 2, 1, 2

// decodeProto decodes a request in protobuf's binary form. It may overwrite data.
func decodeProto(data []byte) (*rls.RateLimitRequest, error) {
	parts := 0
	for descriptor := range fields(data, descriptorsField) {
		parts++
		for range fields(descriptor, entriesField) {
			parts++
		}
	}
	if parts > maxParts {
		return nil, errExcessive
	}
	request := new(rls.RateLimitRequest)
	if proto.Unmarshal(data, request) == nil {
		return request, nil
	}
	if err := unmarshalRawValues(data, request); err != nil {
		return nil, invalid("message", "%s", protoErrorText(err))
	}
	return request, nil
}

// unmarshalRawValues is like proto.Unmarshal, but accepts entries whose values are not UTF-8. It
// overwrites parts of data. Values come from the headers of visitors, and Envoy lets a request pass
// after an error. If such a value were refused, one byte would exempt a visitor from all limits.
func unmarshalRawValues(data []byte, request *rls.RateLimitRequest) error {
	var values []string // of all entries, in order
	for descriptor := range fields(data, descriptorsField) {
		for entry := range fields(descriptor, entriesField) {
			values = append(values, "")
			for value := range fields(entry, valueField) {
				values[len(values)-1] = string(value)
				clear(value) // zero bytes are valid UTF-8
			}
		}
	}
	if err := proto.Unmarshal(data, request); err != nil {
		return err
	}
	for _, descriptor := range request.GetDescriptors() {
		for _, entry := range descriptor.GetEntries() {
			entry.Value, values = values[0], values[1:]
		}
	}
	return nil
}

// fields yields the contents of each length-delimited field with the given number in an encoded
// message. It stops at the first malformed field.
func fields(message []byte, number protowire.Number) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for rest := message; len(rest) > 0; {
			found, kind, length := protowire.ConsumeField(rest)
			if length < 0 {
				return
			}
			if found == number && kind == protowire.BytesType {
				_, _, tagLength := protowire.ConsumeTag(rest)
				if contents, _ := protowire.ConsumeBytes(rest[tagLength:]); !yield(contents) {
					return
				}
			}
			rest = rest[length:]
		}
	}
}
