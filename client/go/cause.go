//go:build go1.20

package callsign

import "context"

func withCancelCause(parent context.Context) (context.Context, func(error)) {
	return context.WithCancelCause(parent)
}

func contextCause(ctx context.Context) error { return context.Cause(ctx) }
