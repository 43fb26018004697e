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
	changesOfLease   = 4       // it begins and ends, and so does its name
)

// judgeApplications checks the guarantees of docs/safety.md for leaders, watchers and keepers.
func judgeApplications(v *verdict, ops []*op, a *applications) {
	if a == nil {
		return
	}
	a.judgeWork(v)
	if a.MayBeLate {
		return
	}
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

// judgeWork checks that leaders work one after the other, in the order of their tokens. One whose
// name was removed may go on for one lease.
func (a *applications) judgeWork(v *verdict) {
	for token, work := range a.Work {
		removed, tried := a.Removals[token]
		if tried && work.To-int64(leadTTL) > removed {
			v.find("overlap", "leader %d worked for %v after its name was removed", token,
				time.Duration(work.To-removed))
		}
		allowed := int64(0)
		if tried {
			allowed = int64(leadTTL)
		}
		for later, next := range a.Work {
			if later > token && work.To-next.From > allowed {
				v.find("overlap", "leader %d worked for %v after leader %d had begun at %v", token,
					time.Duration(work.To-next.From), later, time.Duration(next.From))
			}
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
	return a.Writes + changesOfLease*uint64(len(ends)+2*candidatesOfKind+1)
}
