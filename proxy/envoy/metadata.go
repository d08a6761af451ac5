package envoy

import (
	"context"
	"strings"

	"google.golang.org/protobuf/types/known/structpb"
)

// Both filters store the dynamic metadata of a reply. Envoy's access log can show it, and a later filter can
// limit the requests that lack it, because they have passed unchecked.

// wantsMetadata reports whether a gRPC call asks for it. Other callers get the replies of envoyproxy/ratelimit.
func wantsMetadata(ctx context.Context) bool { return header(ctx, "rlserver-metadata") != "" }

// newMetadata describes a decision. policy names the policy or rule that has denied the request, if one has.
func newMetadata(allowed bool, policy string) *structpb.Struct {
	decision := "denied"
	if allowed {
		decision = "allowed"
	}
	fields := map[string]*structpb.Value{"decision": structpb.NewStringValue(decision)}
	if policy != "" {
		fields["policy"] = structpb.NewStringValue(strings.ToValidUTF8(policy, "_"))
	}
	return &structpb.Struct{Fields: fields}
}

// metadata returns the dynamic metadata for the rate limit filter, or nil if the domain is unknown.
func (c *call) metadata(allowed bool) *structpb.Struct {
	switch {
	case c.domain == nil:
		return nil
	case allowed:
		return newMetadata(true, "")
	}
	if result := c.tightest(true); result.Rule != nil && result.Allowed == 0 {
		return newMetadata(false, result.Rule.Name)
	}
	return newMetadata(false, "")
}
