package main

import "fmt"

// drainCounts says what the run has proved about drains.
type drainCounts struct {
	judged          int
	withStarts      int // the name was granted on another host meanwhile
	acrossElections int
	unproven        int
	refused         int
}

// covers tells whether the turn was granted after the drain had begun, and worked before its end
// was requested. A holder that was granted earlier may begin and continue its work.
func (d *drain) covers(t *turn) bool {
	return t.Name == drainedName && t.Token > d.Revision && t.From < d.To
}

// judgeDrains checks that no turn has begun on a drained host, and that each drain kept the majority.
func (a *applications) judgeDrains(v *verdict) drainCounts {
	c := drainCounts{refused: a.DrainsRefused}
	for _, d := range a.Drains {
		a.judgeMajority(v, d)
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

// judgeMajority looks at the hosts that were definitely drained when d began.
func (a *applications) judgeMajority(v *verdict, d *drain) {
	drained := map[string]bool{d.Host: true}
	for _, other := range a.Drains {
		if other.Lasted && other.Revision < d.Revision && d.From < other.To {
			drained[other.Host] = true
		}
	}
	remaining := 0
	for id := 1; id <= a.Replicas; id++ {
		if !drained[hostOfReplica(id)] {
			remaining++
		}
	}
	if !d.Forced && len(drained) > 1 && remaining <= a.Replicas/2 {
		v.find("drain", "%v and earlier ones leave %d of %d voters", d, remaining, a.Replicas)
	}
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
	if a.DrainsRefused == 0 {
		missing = append(missing, "refusal of a second drain")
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
	return fmt.Sprintf(" drains_judged=%d (with_starts %d, across_elections %d) drains_unproven=%d drains_refused=%d",
		c.judged, c.withStarts, c.acrossElections, c.unproven, c.refused)
}
