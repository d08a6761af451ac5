package cluster

import "time"

const (
	cpuRounds    = 5                     // the rounds that a cpuMeter looks back on
	punctual     = 10 * time.Millisecond // a timer that is later found the process unable to run
	busyShare    = 0.4                   // two of three nodes that busy need 0.6 after a drain
	starvedShare = 0.5
)

// cpuMeter tells a node that is slow from its work from one that is slow anyway. A quota, a hypervisor or a
// neighbor can leave a process far less than its cores. So its CPU time is compared with the time in which it could
// run, for which the share of punctual timers is a sample.
type cpuMeter struct {
	current cpuReading
	earlier []cpuReading // the oldest first
}

type cpuReading struct {
	at               time.Time
	used             time.Duration
	timers, punctual int
}

// woke records the delay of a timer.
func (m *cpuMeter) woke(delay time.Duration) {
	m.current.timers++
	if delay <= punctual {
		m.current.punctual++
	}
}

// endRound takes activity.Resources.CPU. A busy process uses busyShare of what it can get, and a starved one can
// run for less than starvedShare of the time.
func (m *cpuMeter) endRound(now time.Time, used time.Duration) (busy, starved bool) {
	m.current.at, m.current.used = now, used
	m.earlier = append(m.earlier[max(len(m.earlier)-cpuRounds, 0):], m.current)
	first := m.earlier[0]
	if first.timers == m.current.timers {
		return false, false
	}
	canRun := float64(m.current.punctual-first.punctual) / float64(m.current.timers-first.timers)
	return float64(used-first.used) > busyShare*canRun*float64(now.Sub(first.at)), canRun < starvedShare
}
