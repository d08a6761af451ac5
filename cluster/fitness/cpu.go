package fitness

import "time"

const (
	meterRounds = 5                     // the rounds that a CPUMeter or TrafficMeter looks back on
	punctual    = 10 * time.Millisecond // a timer that is later found the process unable to run
)

// CPUUse tells a node that is slow from its work from one that is slow anyway. A quota, a hypervisor or a neighbor can
// leave a process far less than its cores, so Used alone does not show that.
type CPUUse struct {
	Cores  int     `json:"cores"`
	Used   float64 `json:"used"`    // in cores
	CanRun float64 `json:"can_run"` // the fraction of the time, for which punctual timers are a sample
}

// busy reports whether the process uses much of what it can get. Two of three nodes get half as much again in a drain.
func (u CPUUse) busy() bool { return !u.within(0.4) }

// within reports whether the process uses at most a fraction of what it can get.
func (u CPUUse) within(fraction float64) bool { return u.Used <= fraction*u.CanRun*float64(u.Cores) }

// strained reports whether the process has real work, and often has to wait for a core.
func (u CPUUse) strained() bool { return u.Used >= 0.1 && u.CanRun < 0.8 }

// hasReserve reports whether the process can take on another one's work.
func (u CPUUse) hasReserve() bool { return !u.busy() && !u.strained() && u.CanRun >= 0.5 }

// overworked reports whether the process may be slow from work that its peers, which use at most most cores, do not have.
func (u CPUUse) overworked(most float64) bool {
	worksMore := u.strained() && u.Used > 1.5*most
	return u.busy() || worksMore
}

// CPUMeter measures a CPUUse.
type CPUMeter struct {
	current cpuReading
	earlier []cpuReading // the oldest first
}

type cpuReading struct {
	at               time.Time
	used             time.Duration
	timers, punctual int
}

// Woke records the delay of a timer.
func (m *CPUMeter) Woke(delay time.Duration) {
	m.current.timers++
	if delay <= punctual {
		m.current.punctual++
	}
}

// EndRound takes the CPU time since the start, and returns the use in the last rounds.
func (m *CPUMeter) EndRound(now time.Time, used time.Duration, cores int) CPUUse {
	m.current.at, m.current.used = now, used
	m.earlier = append(m.earlier[max(len(m.earlier)-meterRounds, 0):], m.current)
	first := m.earlier[0]
	if !now.After(first.at) {
		return CPUUse{Cores: cores, CanRun: 1}
	}
	return CPUUse{
		Cores:  cores,
		Used:   float64(used-first.used) / float64(now.Sub(first.at)),
		CanRun: float64(m.current.punctual-first.punctual) / float64(m.current.timers-first.timers),
	}
}
