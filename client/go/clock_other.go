//go:build !linux

package callsign

import "time"

var clockOrigin = time.Now()

// leaseClock returns Go's monotonic clock, which may stop while the machine is suspended.
func leaseClock() time.Duration { return time.Since(clockOrigin) }
