package main

import (
	"sort"
	"time"
)

const (
	behindMax = 5 * time.Second
	// A replica is healthy while it answers linearizable requests at least this often.
	answerGapMax = time.Second

	foreignNodeFirst = 1 << 24 // lower ids belong to the clients of this program
	// A lease begins and ends, and so does its name. A grant counts for the lease that gets it,
	// whichever command has freed the name.
	changesOfLease = 4
	// A candidate that has lost the name before it began may get and release it again.
	changesAfterDeed = 2
)

// judgeApplications checks the guarantees of docs/safety.md for leaders, watchers and keepers.
func judgeApplications(v *verdict, ops []*op, a *applications) {
	if a == nil {
		return
	}
	a.judgeTurns(v)
	a.judgeRecords(v)
	a.judgeScripts(v)
	a.judgeConditions(v)
	a.judgeDrains(v)
	health := a.healthOf(ops)
	for _, tick := range a.judgedTicks(health) {
		for watcher, seen := range a.Seen {
			if !hasSeen(seen, tick.Revision, tick.At+int64(behindMax)) {
				v.find("behind", "watcher %d did not have revision %d of %v after %v", watcher,
					tick.Revision, time.Duration(tick.At), behindMax)
			}
		}
	}
	for _, at := range a.Expiries {
		if health.hasMajority(span{at - int64(keepTTL), at}) {
			v.find("keeper", "its lease ended at %v, although a majority answered", time.Duration(at))
		}
	}
}

func hasSeen(seen []stamp, revision uint64, by int64) bool {
	for _, s := range seen {
		if s.Revision >= revision && s.At <= by {
			return true
		}
	}
	return false
}

// health has, for each replica, the spans in which it was healthy.
type health [][]span

func (a *applications) healthOf(ops []*op) health {
	answers := make([][]int64, a.Replicas)
	for _, o := range ops {
		if o.Outcome == decided && o.linear() && !o.Mirror && o.By > 0 {
			answers[o.By-1] = append(answers[o.By-1], o.Return)
		}
	}
	h := make(health, a.Replicas)
	for i, times := range answers {
		sort.Slice(times, func(x, y int) bool { return times[x] < times[y] })
		for _, at := range times {
			if n := len(h[i]); n > 0 && at-h[i][n-1].To <= int64(answerGapMax) {
				h[i][n-1].To = at
			} else {
				h[i] = append(h[i], span{at, at})
			}
		}
	}
	return h
}

// hasMajority tells whether most replicas were healthy during the whole time.
func (h health) hasMajority(whole span) bool {
	healthy := 0
	for _, spans := range h {
		for _, s := range spans {
			if s.From <= whole.From && whole.To <= s.To {
				healthy++
			}
		}
	}
	return healthy > len(h)/2
}

// judgedTicks returns the changes after which a majority was healthy for behindMax.
func (a *applications) judgedTicks(h health) []stamp {
	var ticks []stamp
	for _, tick := range a.Ticks {
		if h.hasMajority(span{tick.At, tick.At + int64(behindMax)}) {
			ticks = append(ticks, tick)
		}
	}
	return ticks
}

// changesAtMost returns a limit for the revisions that the applications have caused. Streams show
// the ends of their leases; those of the last programs may not have come yet.
func (a *applications) changesAtMost(streams []*stream) uint64 {
	if a == nil {
		return 0
	}
	ends := map[uint64]bool{}
	for _, s := range streams {
		for _, e := range s.Events {
			if e.Type == eventNodeDown && e.Node >= foreignNodeFirst {
				ends[e.Entry.Revision] = true
			}
		}
	}
	leases := len(ends) + 2*candidatesOfKind + 1
	return a.Writes + uint64(changesOfLease*leases+changesAfterDeed*len(a.Deeds))
}
