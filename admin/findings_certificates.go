package admin

import (
	"time"

	"github.com/rlserver/rlserver/ops/adminapi"
	"github.com/rlserver/rlserver/report/activity"
	"github.com/rlserver/rlserver/report/display"
)

// renewalTime is how long before its end a certificate is a note, as in the alert RlserverCertificateEnds.
const renewalTime = 30 * 24 * time.Hour

// judgeCertificates adds one finding for each flag and date, because certificates are usually issued together.
func (f *findings) judgeCertificates(all []activity.Health, now time.Time) {
	var order []activity.Certificate
	nodes := map[activity.Certificate][]string{}
	for i := range all {
		for _, c := range all[i].Certificates {
			if nodes[c] == nil {
				order = append(order, c)
			}
			nodes[c] = append(nodes[c], all[i].Node)
		}
	}
	const renew = "Replace its files with a new certificate, which needs no restart. If you have done that, read the log."
	for _, c := range order {
		subject := display.Readable("The certificate in " + c.Flag + " of " + display.List(nodes[c], display.NamesShown))
		switch end := time.Unix(c.End, 0); {
		case now.After(end):
			f.add(adminapi.TopicServer, "", subject+" expired on "+display.Time(end.UnixNano())+", so new connections fail", renew)
		case end.Sub(now) < renewalTime:
			f.note(adminapi.TopicServer, "", subject+" expires on "+display.Time(end.UnixNano()), renew)
		}
	}
}
