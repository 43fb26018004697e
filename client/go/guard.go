package callsign

import (
	"context"
	"errors"
)

// Guard writes for the holder of a lock. The cluster applies a write only if the lock is still held
// with its token; otherwise the error matches [ErrLockNotHeld]. So a former holder cannot overwrite
// its successor's state, and a successor reads all that the former holder will ever have written.
//
// The writes of one holder are ordered too: one that has returned, even with [ErrUnknown], is never
// applied after a later one has succeeded.
//
// A [Lock] has these methods, and [Leadership] returns them for a leader.
type Guard struct {
	c        *Client
	name     string
	token    uint64
	era      *era // of the grant
	isLeader bool
}

type leadershipKey struct{}

// Leadership returns the guard of a leader, whose refusals also match [ErrLeadershipLost]. It panics
// unless ctx is, or is derived from, the context that [Client.Lead] has passed to the work.
func Leadership(ctx context.Context) Guard {
	g, ok := ctx.Value(leadershipKey{}).(Guard)
	if !ok {
		panic("callsign: Leadership needs the context of a leader")
	}
	return g
}

// leaderWork is the work of a leader, which runs in the context of its lock.
type leaderWork func(*lockContext) error

// withLeadership makes the guard available in the context of work.
func (c *Client) withLeadership(name string, work func(context.Context, uint64) error) leaderWork {
	return func(ctx *lockContext) error {
		g := Guard{c: c, name: name, token: ctx.token, era: ctx.era, isLeader: true}
		return work(context.WithValue(ctx, leadershipKey{}, g), ctx.token)
	}
}

// SetValue is the guarded form of [Client.SetValue].
func (g Guard) SetValue(ctx context.Context, key string, data []byte, conds ...Condition) (uint64, error) {
	op := SetValueOp(key, data, conds...)
	alone := func(ctx context.Context) (uint64, error) { return g.change(ctx, op) }
	w := g.c.newSharable(op, alone)
	w.kind.lock = g.name
	w.kind.token = g.token
	w.kind.guardedIn = g.era
	w.kind.isCheckpoint = len(g.name)+len(key)+len(data) < checkpointBytes

	// The write also counts as running while it gathers. Otherwise the number would rise between any two
	// batches, and overtake other processes that write under this lock.
	number := g.c.t.sequence.begin(0)
	defer g.c.t.sequence.end(number, true)
	return w.do(ctx)
}

// RemoveValue is the guarded form of [Client.RemoveValue].
func (g Guard) RemoveValue(ctx context.Context, key string, conds ...Condition) error {
	_, err := g.change(ctx, RemoveValueOp(key, conds...))
	return err
}

// GuardOp returns the operation that guards a batch.
func (g Guard) GuardOp() Op {
	op := GuardOp(g.name, g.token)
	op.guardedIn = g.era
	return op
}

func (g Guard) change(ctx context.Context, op Op) (uint64, error) {
	revision, err := g.c.changeValue(ctx, op, g.GuardOp())
	if g.isLeader && errors.Is(err, ErrLockNotHeld) {
		err = deposedError{err}
	}
	return revision, err
}

type deposedError struct{ error }

func (e deposedError) Is(target error) bool { return target == ErrLeadershipLost }
func (e deposedError) Unwrap() error        { return e.error }
