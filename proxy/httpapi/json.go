package httpapi

import (
	"encoding/json"
	"encoding/json/jsontext"
	"net/http"
	"strconv"
	"time"

	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/decide/owner"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/proxy/access"
	"github.com/rlserver/rlserver/proxy/httpresult"
)

// jsonRoute returns the handler of a route that does the work of command. run executes the parsed
// request, and appends the fields of the reply to b.
func (s *Server) jsonRoute(
	command string, kind decide.Operation, run func(c *call, b []byte) ([]byte, error),
) func(*call, http.ResponseWriter, *http.Request) (int, error) {
	fields := decide.FieldsOf(kind)
	required := decide.FieldsOf(kind&^decide.InRefundLimit).At(decide.Key, decide.Required)
	subject := fields.At(decide.Key).String()
	return func(c *call, w http.ResponseWriter, r *http.Request) (int, error) {
		user, err := s.authenticate(c, r, command)
		if err != nil {
			return 0, err
		}
		if err := c.readBody(r); err != nil {
			return 0, err
		}
		if err := c.parseBody(fields, required); err != nil {
			return 0, err
		}
		if err := c.checkQuery(r.URL.RawQuery); err != nil {
			return 0, err
		}
		if err := access.CheckKey(user, subject, c.req.About.Client); err != nil {
			return 0, err
		}
		if err := c.req.ApplyVisitor(); err != nil {
			return 0, httpresult.WithFieldNames(err)
		}
		if kind&decide.InRefund == 0 && !c.req.Charge.End && !c.req.Pauses { // these matter even if nobody reads the reply
			admit(r)
		}
		b, err := run(c, append(c.reply[:0], '{'))
		if err != nil {
			return 0, httpresult.WithFieldNames(err)
		}
		c.reply = append(b, "}\n"...)
		return write(w, http.StatusOK, "application/json", c.reply), nil
	}
}

func (s *Server) allow(c *call, b []byte) ([]byte, error) {
	if c.req.Pauses {
		return s.pause(c, b)
	}
	result, err := s.cfg.Engine.Allow(s.ctx, c.req.About.Client, c.req.Spec, c.req.Charge)
	return appendDecision(b, &result.Decision, c.req.Charge), err
}

func (s *Server) pause(c *call, b []byte) ([]byte, error) {
	if err := c.req.ValidatePause(); err != nil {
		return nil, err
	}
	d, err := s.buckets.Pause(s.ctx, c.req.About.Client, c.req.Spec, c.req.Pause)
	return appendDecision(b, &d, c.req.Charge), err
}

// sourceNames holds the values of the reply's field "source", by decide.Source.
var sourceNames = [...]string{decide.SourceOwner: "counted", decide.SourceDenialCache: "remembered", decide.SourceFallback: "fallback"}

func (s *Server) check(c *call, b []byte) ([]byte, error) {
	result, err := s.cfg.Engine.Check(s.ctx, &c.req.About, c.req.Charge)
	if err != nil {
		return nil, err
	}
	b = appendDecision(b, &result.Decision, c.req.Charge)
	if rule := result.Rule; rule == nil {
		b = append(b, `,"policy":null,"version":0,"per_window":0,"window_ms":0`...)
	} else {
		b, _ = jsontext.AppendQuote(append(b, `,"policy":`...), rule.Name) // an error only reports that invalid UTF-8 was replaced
		b = appendInt(b, `,"version":`, int64(rule.Version))
		b = appendInt(b, `,"per_window":`, rule.PerWindow())
		b = appendInt(b, `,"window_ms":`, time.Duration(rule.Window).Milliseconds())
	}
	if result.Busy() {
		b = append(b, `,"busy":true`...)
	}
	b = append(append(b, `,"source":"`...), sourceNames[result.Source]...)
	return append(b, '"'), nil
}

func (s *Server) refund(c *call, b []byte) (_ []byte, err error) {
	var refunded *owner.Refund
	switch options, named := c.given.At(decide.Option), c.req.Spec; {
	case (named.Limit == 0) != (named.Window == 0):
		err = invalidf("limit, window: give both or neither")
	case named.Limit != 0 && c.req.Policy != nil:
		err = invalidf("limit, window: not allowed together with policy")
	case c.req.Policy != nil:
		refunded, err = s.buckets.RefundPolicy(s.ctx, string(c.req.Policy), &c.req.About, c.req.Units)
	case options != 0:
		err = invalidf("%s: allowed only together with policy", options)
	default:
		refunded, err = s.buckets.Refund(s.ctx, c.req.About.Client, named, c.req.Units)
	}
	if err != nil {
		return nil, err
	}
	b = appendInt(b, `"refunded":`, refunded.Returned)
	if !refunded.Found {
		return append(b, `,"remaining":null`...), nil
	}
	return appendInt(b, `,"remaining":`, refunded.Remaining), nil
}

func (s *Server) usage(c *call, b []byte) ([]byte, error) {
	if err := c.req.Charge.Check(); err != nil { // these fields have no effect, but check would refuse them
		return nil, invalidf("%v", err)
	}
	all, err := s.buckets.Usage(s.ctx, &c.req.About, c.req.Usage)
	b = append(b, `"usage":[`...)
	for i, u := range all {
		if i > 0 {
			b = append(b, ',')
		}
		b, _ = jsontext.AppendQuote(append(b, `{"policy":`...), u.Rule.Name) // as in check
		b = appendInt(b, `,"limit":`, u.Limit)
		b = appendInt(b, `,"used":`, u.Used)
		b = appendInt(b, `,"remaining":`, u.Remaining)
		b = appendInt(b, `,"reset_ms":`, u.ResetMS)
		b = appendInt(b, `,"granted":`, u.Granted)
		if p := u.Period; p != nil {
			b = appendInt(b, `,"start_ms":`, p.StartMS)
			b = appendInt(b, `,"end_ms":`, p.EndMS)
			b = appendInt(b, `,"over":`, p.Over)
			b = appendInt(b, `,"overage":`, p.Overage)
		}
		if u.Price != nil {
			b = appendInt(b, `,"price":`, u.Price.Price)
		}
		if u.Per != "" {
			b, _ = jsontext.AppendQuote(append(b, `,"per":`...), u.Per)
		}
		if c.req.Usage.Previous {
			previous, _ := json.Marshal(u.Previous) // integers cannot fail
			b = append(append(b, `,"previous":`...), previous...)
		}
		b = append(b, '}')
	}
	return append(b, ']'), err
}

// appendDecision appends the fields that the replies of allow and check share.
func appendDecision(b []byte, d *limit.Decision, req limit.Request) []byte {
	granted := d.Allowed
	if granted > 0 && !req.AtMost {
		granted = req.Cost
	}
	b = strconv.AppendBool(append(b, `"allowed":`...), d.Allowed > 0)
	b = appendInt(b, `,"granted":`, granted)
	b = appendInt(b, `,"limit":`, d.Limit)
	b = appendInt(b, `,"remaining":`, d.Remaining)
	b = appendInt(b, `,"wait_ms":`, d.WaitMS)
	return appendInt(b, `,"reset_ms":`, d.ResetMS)
}

func appendInt(b []byte, prefix string, n int64) []byte {
	return strconv.AppendInt(append(b, prefix...), n, 10)
}
