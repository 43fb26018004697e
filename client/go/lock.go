package callsign

import (
	"context"
	"errors"
	"sync/atomic"
	"time"
)

// Lock is the exclusive hold of a name; see [Session.Lock]. It is safe for concurrent use.
type Lock struct {
	Guard
	locker *locker
	ticket *ticket
}

// Lock waits until the session holds the lock on a name. Waiters are served in order. They include
// other sessions, other goroutines of this one, [Client.Lead] and "callsign run". It waits through
// outages and the loss of the lease, until ctx ends. ctx limits only the wait, not the lock.
//
// Call [Lock.Release] when the work has stopped, also after the lock was lost: the next holder waits
// for that. All locks of a session share its lease, its heartbeats and a few connections.
//
// The error is that of ctx, [ErrSessionEnded] or a [*RefusedError], for example with the code
// "too_many_locks", or "upgrade_in_progress" if a replica is too old. If the deadline of
// ctx passes during an outage, the error also names the cause; test for it with [errors.Is]. After
// an error, the session releases the name if it was granted meanwhile.
func (s *Session) Lock(ctx context.Context, name string) (*Lock, error) {
	l, err := s.lock(ctx, name, false)
	if err != nil && err == ctx.Err() {
		return nil, withCause(ctx, s.health.problem())
	}
	return l, err
}

// TryLock is [Session.Lock] without waiting for another holder. If there is one, the error is a
// [*RefusedError] with the code "name_taken", or "name_claimed" if the name is free but still waits
// for its former holder. If no replica decides within the time limit, it is [ErrUnavailable].
func (s *Session) TryLock(ctx context.Context, name string) (*Lock, error) {
	ctx, cancel := s.c.t.limit(ctx, 0)
	defer cancel()
	l, err := s.lock(ctx, name, true)
	if err != nil && err == ctx.Err() {
		return nil, s.unavailable(ctx, "the lock was not granted in time", s.health.problem())
	}
	return l, err
}

func (s *Session) lock(ctx context.Context, name string, try bool) (*Lock, error) {
	if err := checkName(name); err != nil {
		return nil, err
	}
	s.identify()
	s.c.overtake(takingOp(name))
	for failures := 0; ; failures++ {
		l, err := s.locker.Load().lock(ctx, context.Background(), name, try)
		isClaimed := !try && refusal(err).Code == "name_claimed"
		mustQueueAgain := isClaimed || leaseEnded(err) || errors.Is(err, errTicketGone)
		if !mustQueueAgain {
			return l, err
		}
		if s.ctx.Err() != nil {
			return nil, ErrSessionEnded
		}
		if !sleep(ctx, backoff(failures)) {
			return nil, ctx.Err()
		}
	}
}

// Token returns the fencing token, which is higher for each holder of the name. Send it with every
// write to another system, which must refuse tokens below the highest that it has seen: a process
// can stall after any check.
func (l *Lock) Token() uint64 { return l.ticket.work.token }

// Context returns the context for the work. It is cancelled when the name or the lease is lost, by
// Release and [Session.Close], and when only a quarter of the TTL is left because no heartbeat
// succeeds. Then the work must stop within that quarter. Its Err and Done methods read the clock, so
// they are correct immediately after the process was suspended; a context derived from it follows a
// moment later. [Cause] says why it was cancelled.
func (l *Lock) Context() context.Context { return l.ticket.work }

// Cause returns why the context of a lock or a leader was cancelled, or nil if it was not. After a
// loss, the error matches [ErrNameRemoved], [ErrLeaseEnded] or [ErrNoProof], and after [Session.Close]
// it matches [ErrSessionEnded]. All of these causes also match [context.Canceled].
//
// [context.Cause] returns the same.
func Cause(ctx context.Context) error {
	if ctx.Err() == nil {
		return nil
	}
	return context.Cause(ctx)
}

// Release states that the work has stopped, and passes the name to the next waiter. It also succeeds
// if the lock was lost, and may be called again.
//
// ctx limits only the wait for the response. After [ErrUnknown], the session repeats the request
// until it is decided.
func (l *Lock) Release(ctx context.Context) error {
	ctx, cancel := l.locker.c.t.limit(ctx, 0)
	defer cancel()
	if wasLast := l.locker.endWork(l.ticket); wasLast {
		if err := l.locker.close(ctx); err != nil {
			return err
		}
	}
	return l.locker.awaitRelease(ctx, l.ticket)
}

// lockContext is the context of work that may run until a deadline. Once lost, it stays lost.
type lockContext struct {
	context.Context
	cancel context.CancelCauseFunc
	token  uint64
	era    *era         // in which the work has begun
	stopAt atomic.Int64 // on leaseClock: when the work must begin to stop
	lost   atomic.Bool
	// removed is set if the first loss was that of the name, so the lease was intact.
	removed atomic.Bool
}

func newLockContext(parent context.Context) *lockContext {
	c := &lockContext{}
	c.Context, c.cancel = context.WithCancelCause(parent)
	return c
}

// Err and Done do not rely on a timer, which fires late after the process was suspended.
func (c *lockContext) Err() error {
	c.isLost(leaseClock())
	return c.Context.Err()
}

func (c *lockContext) Done() <-chan struct{} {
	c.isLost(leaseClock())
	return c.Context.Done()
}

// isLost also cancels the context if its time is over.
func (c *lockContext) isLost(now time.Duration) bool {
	if now >= time.Duration(c.stopAt.Load()) {
		c.lose(ErrNoProof)
	}
	return c.lost.Load()
}

func (c *lockContext) lose(cause error) {
	if cause == ErrNameRemoved && !c.lost.Load() {
		c.removed.Store(true)
	}
	c.lost.Store(true)
	c.cancel(cause)
}
