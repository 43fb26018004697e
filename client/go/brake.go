package callsign

import (
	"errors"
	"sync"
)

var errStopped = errors.New("the request was stopped before this attempt")

// brake keeps further copies of a request from being sent. Unlike a cancellation, it leaves the
// attempts that were sent running. A nil brake is never applied.
type brake struct {
	applied chan struct{}

	mu      sync.Mutex
	wasSent bool
}

// apply stops the request, and reports whether a copy of it was sent.
func (b *brake) apply() (wasSent bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.isApplied() {
		close(b.applied)
	}
	return b.wasSent
}

func (b *brake) isApplied() bool { return b != nil && isClosed(b.applied) }

// admit reports whether a copy may be sent now. If so, it counts as sent.
func (b *brake) admit() bool {
	if b == nil {
		return true
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.isApplied() {
		return false
	}
	b.wasSent = true
	return true
}

func isClosed(ch <-chan struct{}) bool {
	select {
	case <-ch:
		return true
	default:
		return false
	}
}
