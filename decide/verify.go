package decide

import "strings"

// VerifyMarker begins the name of a parameter in the query of each request of rlserver verify.
const VerifyMarker = "rlserver-verify-"

// A proxy passes on little of an answer. So these attributes tell rlserver verify, whose policies count by them,
// what only the proxy's entrance knows. They change no other decision, so a visitor gains nothing by the marker.
const (
	ProxyAttr   = "rlserver-proxy"   // has the name of each of the proxy's parameters as a word, and is never empty
	VerdictAttr = "rlserver-verdict" // a sentence on what has become of the token
)

// IsVerification reports whether the request's target has VerifyMarker.
func (r *Request) IsVerification() bool { return strings.Contains(r.About.Target, VerifyMarker) }
