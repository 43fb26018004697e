package callsign

import (
	"time"

	"callsign.example/callsign/internal/wallclock"
)

const (
	jumpMin = time.Second // smaller jumps are ignored
	// jumpGrace is what a jump leaves for a proof. It may be a correction during an election.
	jumpGrace = 3 * time.Second
)

// jumpDetector notices that the wall clock jumps ahead. That is the only sign of a pause in which
// leaseClock stood still, as it may in a virtual machine.
type jumpDetector struct {
	lead     time.Duration // how far the wall clock was ahead of leaseClock, at most
	jumpedAt time.Duration // on leaseClock: when the last jump was noticed
}

func newJumpDetector() jumpDetector {
	before := leaseClock()
	return jumpDetector{lead: wallTime() - before}
}

// measure returns the jump since the last call, or 0. It reads leaseClock twice, so that an
// interruption of the goroutine is no jump.
func (d *jumpDetector) measure() time.Duration {
	before := leaseClock()
	wall := wallTime()
	after := leaseClock()
	jump := wall - after - d.lead
	d.lead = wall - before
	if jump < jumpMin {
		return 0
	}
	d.jumpedAt = after
	return jump
}

func wallTime() time.Duration { return time.Duration(wallclock.Now().UnixNano()) }
