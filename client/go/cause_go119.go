//go:build !go1.20

package callsign

import (
	"context"
	"sync/atomic"
)

type causeKey struct{}

func withCancelCause(parent context.Context) (context.Context, func(error)) {
	first := &atomic.Pointer[error]{}
	ctx, cancel := context.WithCancel(context.WithValue(parent, causeKey{}, first))
	return ctx, func(cause error) {
		if ctx.Err() == nil {
			first.CompareAndSwap(nil, &cause)
		}
		cancel()
	}
}

func contextCause(ctx context.Context) error {
	first, ok := ctx.Value(causeKey{}).(*atomic.Pointer[error])
	if !ok || first.Load() == nil {
		return ctx.Err()
	}
	return *first.Load()
}
