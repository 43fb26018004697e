package main

import "fmt"

// drainCounts says what the run has proved about drains.
type drainCounts struct {
	judged          int
	withStarts      int // the name was granted on another host meanwhile
	acrossElections int
	unproven        int
}

// covers tells whether the turn was granted after the drain had begun, and worked before its end
// was requested. A holder that was granted earlier may begin and continue its work.
func (d *drain) covers(t *turn) bool {
	return t.Name == drainedName && t.Token > d.Revision && t.From < d.To
}

// judgeDrains checks that no turn has begun on a drained host.
func (a *applications) judgeDrains(v *verdict) drainCounts {
	var c drainCounts
	for _, d := range a.Drains {
		if !d.Lasted {
			c.unproven++
			continue
		}
		c.judged++
		if d.Elections > 0 {
			c.acrossElections++
		}
		if a.judgeDrain(v, d) {
			c.withStarts++
		}
	}
	return c
}

// judgeDrain returns whether a turn has begun on another host.
func (a *applications) judgeDrain(v *verdict, d *drain) (hasOthers bool) {
	for _, t := range a.Turns {
		switch {
		case !d.covers(t):
		case t.Host == d.Host:
			v.find("drain", "%v began during %v", t, d)
		default:
			hasOthers = true
		}
	}
	return hasOthers
}

// missingOfDrains also asks for a turn on each host after its last drain, which shows that the end
// of a drain brings its waiters back. To be called with mu held.
func (a *applications) missingOfDrains() []string {
	var missing []string
	if a.judgeDrains(&verdict{}).withStarts == 0 {
		missing = append(missing, "turn while another host was drained")
	}
	for _, host := range drainedHosts {
		if !a.hasReturned(host) {
			missing = append(missing, "turn on "+host+" after its drains")
		}
	}
	return missing
}

func (a *applications) hasReturned(host string) bool {
	since := a.healed
	for _, d := range a.Drains {
		if d.Host == host && d.To > since {
			since = d.To
		}
	}
	for _, t := range a.Turns {
		if t.Host == host && t.From > since {
			return true
		}
	}
	return false
}

func (c drainCounts) summary() string {
	return fmt.Sprintf(" drains_judged=%d (with_starts %d, across_elections %d) drains_unproven=%d",
		c.judged, c.withStarts, c.acrossElections, c.unproven)
}
