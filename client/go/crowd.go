package callsign

import (
	"sync/atomic"
	"time"
)

const (
	// queueMargin is added to the round trips of a handshake. A slower response has waited in a queue.
	queueMargin = 200 * time.Millisecond
	spreadMax   = 4 * time.Second
)

// crowd is what a client knows about the others. If thousands lose a replica and react at once, their
// handshakes delay all heartbeats, which then open connections too. In a small cluster, all its times
// are 0.
type crowd struct {
	spreadNanos atomic.Int64
	calmAt      atomic.Int64 // on leaseClock: when the last sign of congestion stops counting
}

func (c *crowd) setSpread(millis uint32) {
	spread := min(time.Duration(millis)*time.Millisecond, spreadMax)
	c.spreadNanos.Store(int64(spread))
}

// spread returns the time that the sessions of a failed replica should take to move.
func (c *crowd) spread() time.Duration { return time.Duration(c.spreadNanos.Load()) }

// noteTrouble records a failure or a delay that other clients probably have too.
func (c *crowd) noteTrouble() { c.calmAt.Store(int64(leaseClock() + c.spread())) }

// congestionLeft returns how long requests that can wait should leave the replicas to the heartbeats.
func (c *crowd) congestionLeft() time.Duration {
	if c.spread() == 0 {
		return 0
	}
	return max(time.Duration(c.calmAt.Load())-leaseClock(), 0)
}

func (c *crowd) isCongested() bool { return c.congestionLeft() > 0 }
