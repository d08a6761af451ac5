package decide

import (
	"bytes"

	"github.com/rlserver/rlserver/internal/base/address"
	"github.com/rlserver/rlserver/internal/request/label"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/report/denylog"
)

// requester is the client of a check, for Config.DenialLog.
type requester struct {
	name    []byte
	address []byte // the value of that attribute, if the request has it
	known   bool   // it has a record
	secret  bool   // the log has its label, which is all that an operator sees
}

// borrow makes r refer to the memory of about.
func (r *requester) borrow(about *policy.Request) {
	r.name = about.Client
	r.address = nil
	for _, attr := range about.Attrs {
		if string(attr.Name) == address.Attr {
			r.address = attr.Value
		}
	}
}

// copyInto gives r its own bytes, in the memory of old.
func (r *requester) copyInto(old requester) {
	r.name = append(old.name[:0], r.name...)
	r.address = append(old.address[:0], r.address...)
}

// logDenials logs each policy that denies k. The node that answers a request does so, because no owner
// hears of a block, a cached denial or a fallback.
func (e *Engine) logDenials(k *check, source Source, now int64) {
	if !k.charges || k.req.End || k.envoy.Shadow {
		return
	}
	who := k.client
	if k.keyed {
		who = requester{name: k.buckets[0].Key}
	}
	for i, rule := range k.rules {
		if isDenial(k.decisions[i]) {
			e.logDenial(who, rule.Name, source, now)
		}
	}
}

// logDenial logs a denial under the client, and also under its address unless the client is an address.
func (e *Engine) logDenial(who requester, policyName string, source Source, now int64) {
	log, cause := e.cfg.DenialLog, denylog.Cause{Policy: policyName, Fallback: source == SourceFallback}
	if log == nil {
		return
	}
	if len(who.address) > 0 && !bytes.Equal(who.name, who.address) {
		if _, isAddress := address.ParseRangeBytes(who.name); !isAddress {
			log.Add(denylog.Caller{ID: denylog.IDOf(who.address)}, cause, now)
		}
	}
	if who.secret {
		who.name = label.OfClient(who.name)
	}
	log.Add(denylog.Caller{ID: denylog.IDOf(who.name), Known: who.known}, cause, now)
}

// LogDenial logs that the rules of a domain, named as envoy:DOMAIN, have denied a caller.
func (e *Engine) LogDenial(name []byte, known bool, domain string, source Source) {
	e.logDenial(requester{name: name, known: known}, domain, source, e.cfg.Clock())
}
