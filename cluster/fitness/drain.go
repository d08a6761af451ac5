package fitness

import (
	"slices"

	"github.com/rlserver/rlserver/report/activity"
)

// memoryFraction is the part of --max-memory that a drain must not make a member exceed.
const memoryFraction = 0.9

// drainPlan says whether a slow member can be drained. The leader and the advice for the operator both follow it.
type drainPlan struct {
	obstacle string // why the leader does not drain it, as a clause
	byHand   bool   // only a setting is in the way, so the operator may drain it
	due      bool   // it has been slow for long enough, with no obstacle
}

func (c *Cluster) planDrain(slow Member) drainPlan {
	var heirs []Member
	switchedOff := ""
	for _, m := range c.Members {
		other, r := m.ID != slow.ID, c.Reports[m.ID]
		switch {
		case other && m.Slow:
			return drainPlan{obstacle: m.Name + " is drained already"}
		case other && !m.Up:
			continue
		case r == nil || r.CPU.Cores == 0:
			return drainPlan{obstacle: m.Name + " does not report its load"}
		case other && m.Takes:
			heirs = append(heirs, m)
		}
		if !r.AutoDrain && switchedOff == "" {
			switchedOff = m.Name + " has --auto-drain=false"
		}
	}
	if len(heirs) < 2 {
		return drainPlan{obstacle: "fewer than two other members accept slots"}
	}
	if obstacle := c.loadObstacle(c.Reports[slow.ID], heirs); obstacle != "" {
		return drainPlan{obstacle: obstacle}
	}
	return drainPlan{obstacle: switchedOff, byHand: switchedOff != ""}
}

// loadObstacle returns why the heirs might fare no better with the work of the slow member, or "".
func (c *Cluster) loadObstacle(slow *Report, heirs []Member) string {
	portion := slow.Memory / int64(len(heirs)) // with its replicas, which move too
	mostCPU := 0.0
	for _, m := range heirs {
		r := c.Reports[m.ID]
		mostCPU = max(mostCPU, r.CPU.Used)
		if !r.CPU.hasReserve() {
			return m.Name + " is short of CPU"
		}
		if r.MaxMemory > 0 && float64(r.Memory+portion) > memoryFraction*float64(r.MaxMemory) {
			return m.Name + " lacks the memory"
		}
		if c.diskVerdict(r.Syncs).Cause != "" { // a handover waits for the heir's disk
			return m.Name + " has a slow disk"
		}
		for _, other := range heirs {
			if slices.Contains(r.Slow, other.ID) || slices.Contains(r.Silent, other.ID) {
				return other.Name + " answers late too"
			}
		}
	}
	if slow.CPU.overworked(mostCPU) {
		return "its load may slow the next owner too"
	}
	return ""
}

// explain adds the plan to the verdict on the slow member m.
func (p drainPlan) explain(v *activity.Verdict, m Member) {
	if p.due {
		v.Do |= activity.HandOver | activity.Drain // a slow leader first hands over its role
	}
	switch {
	case m.Drains:
		v.Do |= activity.Unready | activity.Patient
		v.Advice = "It has been drained by hand. " + v.Advice
	case p.obstacle == "":
		v.Advice = "If this lasts, the leader drains it. " + v.Advice
	default:
		v.Advice = "The leader does not drain it, because " + p.obstacle + ". " + v.Advice
	}
	if p.byHand && m.Alive && !m.Drains {
		v.Advice += " Until then, run rlserver cluster drain " + m.Name + "."
	}
}
