package main

import (
	"math/rand"
	"time"
)

const (
	longFault = behindMax + 2*time.Second
	longEvery = 30 * time.Second // at most
)

// longFaults concern one replica, and last longer than a client may stay with it.
func longFaults() []*fault {
	ms := time.Millisecond
	return []*fault{
		{"long-pause", "long", 2, ms, ms, always, alone(pause(1))},
		{"long-cut", "long", 2, ms, ms, withoutNet, alone(cut(oneAlone))},
		{"long-gone", "long", 1, ms, ms, withoutNet, alone(cut(oneGone))},
	}
}

// awaitCalm waits until no fault is active and all replicas are ready.
func (n *nemesis) awaitCalm() bool {
	for deadline := time.Now().Add(wipeCalm); !n.idle(); {
		if time.Now().After(deadline) || !wait(n.ctx, 10*time.Millisecond) {
			return false
		}
	}
	_, err := n.run.watcher.awaitReady(n.ctx, wipeCalm)
	return err == nil
}

// alone lets a fault last for longFault, without any other: the majority stays healthy.
func alone(strike striker) striker {
	return func(n *nemesis, rng *rand.Rand) (string, func(), error) {
		if time.Since(n.lastLong) < longEvery || !n.awaitCalm() {
			return "", nil, errNotNow
		}
		what, undo, err := strike(n, rng)
		if err == nil {
			n.lastLong = time.Now()
			n.run.note("a long fault begins: %s", what)
			wait(n.ctx, longFault)
			undo()
		}
		return what, nil, err
	}
}

// oneAlone cuts one replica from the others. Clients still reach it.
func oneAlone(n *nemesis, rng *rand.Rand, r *rule) string {
	ids := n.shuffled(rng)
	r.apart(ids[:1], ids)
	return names([]*replica{n.run.replicas[ids[0]]}) + " from all others"
}

// oneGone also cuts it from the clients, as if its machine had lost power.
func oneGone(n *nemesis, rng *rand.Rand, r *rule) string {
	ids := n.shuffled(rng)
	r.apart(ids[:1], append(ids, 0))
	return names([]*replica{n.run.replicas[ids[0]]}) + " from everything"
}
