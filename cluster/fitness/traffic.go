package fitness

import "time"

// Traffic counts the requests of a member: per second in a Report, and since the start for a TrafficMeter.
type Traffic struct {
	Asked        float64 `json:"asked"`     // by its own callers
	Forwarded    float64 `json:"forwarded"` // to other members
	FromGateways float64 `json:"from_gateways"`
}

// TrafficMeter turns counts into rates.
type TrafficMeter struct{ earlier []trafficReading }

type trafficReading struct {
	Traffic

	at time.Time
}

// EndRound takes the counts since the start, and returns the rates in the last rounds.
func (m *TrafficMeter) EndRound(now time.Time, total Traffic) Traffic {
	m.earlier = append(m.earlier[max(len(m.earlier)-meterRounds, 0):], trafficReading{total, now})
	first := m.earlier[0]
	seconds := now.Sub(first.at).Seconds()
	if seconds <= 0 {
		return Traffic{}
	}
	forwarded := (total.Forwarded - first.Forwarded) / seconds
	return Traffic{
		Asked:        max((total.Asked-first.Asked)/seconds, forwarded), // no statistic counts a peek as asked
		Forwarded:    forwarded,
		FromGateways: (total.FromGateways - first.FromGateways) / seconds,
	}
}
