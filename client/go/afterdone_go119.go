//go:build !go1.21

package callsign

import (
	"context"
	"sync/atomic"
)

// afterDone calls f when ctx ends, unless stop is called first. stop reports whether it prevented f.
func afterDone(ctx context.Context, f func()) (stop func() bool) {
	var decided atomic.Bool
	stopped := make(chan struct{})
	go func() {
		select {
		case <-stopped:
		case <-ctx.Done():
			if !decided.Swap(true) {
				f()
			}
		}
	}()
	return func() bool {
		if decided.Swap(true) {
			return false
		}
		close(stopped)
		return true
	}
}
