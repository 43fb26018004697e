//go:build go1.21

package callsign

import "context"

// afterDone calls f when ctx ends, unless stop is called first. stop reports whether it prevented f.
func afterDone(ctx context.Context, f func()) (stop func() bool) { return context.AfterFunc(ctx, f) }
