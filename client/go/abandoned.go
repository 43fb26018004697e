package callsign

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"
)

// sweepInterval is the least time between two searches for abandoned writes that no longer matter.
const sweepInterval = time.Second

// subject is the name or the key that an operation refers to.
type subject struct {
	env       uint64
	isOfValue bool
	name      string
}

func (op Op) subject(env uint64) subject { return subject{env, op.isOfValue(), op.name} }

// abandonedWrite is a shared write whose call has returned ErrUnknown. It could replace a later change
// of its subject, so that change first calls finish.
type abandonedWrite struct {
	w      *write
	shared *sharedWrite
}

// repeater returns the session that still repeats the write, or nil.
func (a abandonedWrite) repeater() *Session {
	session := a.w.session
	if session == nil || a.w.isCompleted.Load() || session.ctx.Err() != nil {
		return nil
	}
	return session
}

// isOver reports whether the write can have no further effect, or the client can no longer prevent that.
func (a abandonedWrite) isOver() bool {
	isFinished := a.shared.isFenced() && a.repeater() == nil
	return isFinished || a.shared.obstacle() != nil
}

// isOvertakenBy reports whether ops have the guard of the write. Then their sequence number orders them.
func (a abandonedWrite) isOvertakenBy(ops []Op) bool {
	for _, op := range ops {
		if op.kind == "guard" && op.name == a.w.kind.lock && op.token == a.w.kind.token {
			return true
		}
	}
	return false
}

// finish makes sure that the write is applied now or never. f is nil if its batch needs no fence.
func (a abandonedWrite) finish(ctx context.Context, f *fence) error {
	if f != nil {
		if err := f.await(ctx); err != nil {
			return err
		}
	}
	if session := a.repeater(); session != nil {
		return session.complete(ctx, a.w.op.name)
	}
	return nil
}

// abandonedWrites has those of a client. The zero value is ready.
type abandonedWrites struct {
	hasAny atomic.Bool // spares the mutex while there are none

	mu        sync.Mutex
	bySubject map[subject][]abandonedWrite
	sweptAt   time.Time
}

func (as *abandonedWrites) add(w *write) {
	as.mu.Lock()
	defer as.mu.Unlock()
	if as.bySubject == nil {
		as.bySubject = map[subject][]abandonedWrite{}
	}
	of := w.op.subject(w.kind.env)
	as.bySubject[of] = append(as.bySubject[of], abandonedWrite{w, w.shared})
	as.hasAny.Store(true)
}

// before returns the writes that must be finished before a change with these operations.
func (as *abandonedWrites) before(env uint64, ops ...Op) (earlier []abandonedWrite) {
	if !as.hasAny.Load() {
		return nil
	}
	as.mu.Lock()
	defer as.mu.Unlock()
	if time.Since(as.sweptAt) >= sweepInterval {
		as.sweep()
	}
	for _, op := range ops {
		if op.kind == "guard" {
			continue
		}
		for _, a := range as.bySubject[op.subject(env)] {
			if !a.isOver() && !a.isOvertakenBy(ops) {
				earlier = append(earlier, a)
			}
		}
	}
	return earlier
}

// sweep forgets the writes that are over. The caller holds the mutex.
func (as *abandonedWrites) sweep() {
	for of, writes := range as.bySubject {
		_, open := partition(writes, abandonedWrite.isOver)
		as.bySubject[of] = open
		if len(open) == 0 {
			delete(as.bySubject, of)
		}
	}
	as.sweptAt = time.Now()
	as.hasAny.Store(len(as.bySubject) > 0)
}

// abandonedBefore returns the writes that must be finished before a change with these operations.
func (c *Client) abandonedBefore(ops ...Op) []abandonedWrite {
	return c.t.writes.abandoned.before(c.env, ops...)
}

// beginFences sends one fence for each undecided batch, so that they travel together.
func beginFences(ctx context.Context, writes []abandonedWrite) map[*sharedWrite]*fence {
	fences := map[*sharedWrite]*fence{}
	for _, a := range writes {
		if fences[a.shared] == nil && !a.shared.isFenced() && a.shared.obstacle() == nil {
			fences[a.shared] = a.shared.beginFence(ctx)
		}
	}
	return fences
}

// finishAll finishes the writes before a change. An error is that of the change, which was not sent.
func finishAll(ctx context.Context, earlier []abandonedWrite) error {
	if len(earlier) == 0 {
		return nil
	}
	fences := beginFences(ctx, earlier)
	for _, a := range earlier {
		if a.isOver() {
			continue
		}
		err := a.finish(ctx, fences[a.shared])
		if err == nil || a.isOver() {
			continue
		}
		if isDenial(err) {
			return err
		}
		unsent := &undecidedError{kind: ErrUnavailable, detail: "an earlier write is not decided", cause: ctx.Err()}
		var open *undecidedError
		if errors.As(err, &open) {
			unsent.detail += ": " + open.detail
			unsent.failed = open.failed
		}
		return unsent
	}
	return nil
}
