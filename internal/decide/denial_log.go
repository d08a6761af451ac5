package decide

import (
	"github.com/rlserver/rlserver/internal/report/denylog"
	"github.com/rlserver/rlserver/internal/request/label"
)

// requester is the client of a check, for Config.DenialLog.
type requester struct {
	name   []byte
	known  bool // it has a record
	secret bool // the log has its label, which is all that an operator sees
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

func (e *Engine) logDenial(who requester, policy string, source Source, now int64) {
	if log := e.cfg.DenialLog; log != nil {
		if who.secret {
			who.name = label.OfClient(who.name)
		}
		caller := denylog.Caller{ID: denylog.IDOf(who.name), Known: who.known}
		log.Add(caller, denylog.Cause{Policy: policy, Fallback: source == SourceFallback}, now)
	}
}

// LogDenial logs that the rules of a domain, named as envoy:DOMAIN, have denied a caller.
func (e *Engine) LogDenial(name []byte, known bool, domain string, source Source) {
	e.logDenial(requester{name: name, known: known}, domain, source, e.cfg.Clock())
}
