package callsign

import (
	"context"
	"errors"
	"runtime"
	"sync"
	"time"
)

const (
	// With writesAlone requests in flight, further writes gather while other goroutines are ready to run.
	writesAlone = 2
	// With writesAhead requests, they also wait until one of those ends, but at most for gatherMax.
	writesAhead = 4
	// sharedBytesMax limits the names and values of a shared request. Replicas take 64 KiB of values.
	sharedBytesMax = 60 << 10
	// sharedValueMax is the size above which base64 costs more than sharing saves.
	sharedValueMax = 4 << 10
	// checkpointBytes is the size of lock, key and value from which a guarded change no longer overtakes the
	// large writes of its client. A replica adds 128 bytes for each operation (http/server/write_window.c).
	checkpointBytes = 2<<10 - 2*128
	// successesBeforeSharing is how many writes must succeed alone after a refusal or a failed shared
	// request. Each of those costs the other writes of its request a round trip.
	successesBeforeSharing = 1000
	// recoveryTrips is the most that a write needs if another one spoils its request: that request, two
	// to settle it, its own, and two new connections with TLS.
	recoveryTrips = 10
	// assumedTrip applies until a write has succeeded. It lets writes with the default time limit share.
	assumedTrip = 400 * time.Millisecond
)

// writeKind is what the writes of one request have in common.
type writeKind struct {
	env           uint64
	op            string // "put" or "set"
	isConditional bool
	incarnation   uint64 // of a session, or 0
	lock          string // of a guard, with its token and era
	token         uint64
	guardedIn     *era
	isCheckpoint  bool // guarded, and so small that it may overtake large writes
}

func (k writeKind) isGuarded() bool { return k.lock != "" }

// mark lets a request about checkpoints overtake large writes, as each checkpoint would alone.
func (k writeKind) mark(r *request) {
	if k.isCheckpoint {
		r.header = map[string]string{"Callsign-Checkpoints": "1"}
	}
}

// write is a put or a set, which may share a request with others (docs/decisions/0146-shared-writes.md).
// One goroutine at a time may use it.
type write struct {
	c     *Client
	op    Op
	kind  writeKind
	alone func(context.Context) (revision uint64, _ error) // sends it in a request of its own

	deadline time.Time
	shared   *sharedWrite // the request that it has joined, until that is known to have had no effect
	index    int          // of its result in that request
}

// writes lets concurrent writes share requests.
type writes struct {
	// running has a value for each write that may share. So no more of them overlap than without
	// sharing, which bounds their backlog in the cluster, and their excess over a soft limit.
	running chan struct{}
	isOff   bool

	mu        sync.Mutex
	isHeld    bool          // by a test: writes gather until it sends them
	trip      time.Duration // how long the last successful request took
	inFlight  map[writeKind]int
	gathering map[writeKind]*sharedWrite
	// successesOwed counts down to the next shared request. Its key is isConditional, because
	// conditions that often fail say nothing about the other writes.
	successesOwed map[bool]int
}

func newWrites(isOff bool) *writes {
	return &writes{
		isOff:         isOff,
		running:       make(chan struct{}, laneWidth[laneRequest]),
		trip:          assumedTrip,
		inFlight:      map[writeKind]int{},
		gathering:     map[writeKind]*sharedWrite{},
		successesOwed: map[bool]int{},
	}
}

// newSharable returns a write for a put or a set.
func (c *Client) newSharable(op Op, alone func(context.Context) (uint64, error)) *write {
	kind := writeKind{env: c.env, op: op.kind, isConditional: len(op.conds) > 0}
	return &write{c: c, op: op, kind: kind, alone: alone}
}

// do applies the write, and returns its revision.
func (w *write) do(ctx context.Context) (uint64, error) {
	t := w.c.t
	ctx, cancel := t.limit(ctx, 0)
	defer cancel()
	w.deadline, _ = ctx.Deadline()
	if !w.mayShare(ctx) {
		return w.alone(ctx)
	}
	if !acquire(ctx, t.writes.running) {
		return 0, t.interrupted(ctx, "behind other writes")
	}
	defer func() { <-t.writes.running }()
	if t.writes.join(w) {
		revision, err := w.awaitShared(ctx)
		if err != errNotApplied {
			return revision, err
		}
		t.writes.enter(w.kind)
	}
	began := time.Now()
	revision, err := w.alone(ctx)
	t.writes.leaveAlone(w.kind, time.Since(began), err)
	return revision, err
}

// repeat continues a write whose outcome is unknown. It is still applied at most once.
func (w *write) repeat(ctx context.Context) (uint64, error) {
	if w.shared != nil {
		if err := w.shared.settle(ctx); err != nil {
			return 0, err
		}
		if revision, err := w.result(); err == nil {
			return revision, nil
		}
	}
	return w.alone(ctx)
}

// canRepeat is false if the outcome of the write will stay unknown.
func (w *write) canRepeat() bool { return w.shared == nil || w.shared.obstacle() == nil }

// mayShare is false for a write that would spoil a shared request.
func (w *write) mayShare(ctx context.Context) bool {
	if w.c.t.writes.isOff || ctx.Err() != nil {
		return false
	}
	if len(w.op.data) > sharedValueMax {
		return false
	}
	_, err := w.op.fields()
	return err == nil
}

// isSuspended reports whether writes travel alone at present. They do until the cluster has shown that it
// applies the floor: without that, a caller's next write could overtake its cancelled batch even at the
// same replica. The caller holds the mutex.
func (ws *writes) isSuspended(t *transport, kind writeKind) bool {
	return !t.members.era.Load().isOrdered.Load() || ws.successesOwed[kind.isConditional] > 0
}

// join adds w to a shared request. If it returns false, the caller sends its own, and then calls
// leaveAlone.
func (ws *writes) join(w *write) bool {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	s := ws.gathering[w.kind]
	if s != nil && s.bytes+w.size() > sharedBytesMax {
		ws.dispatch(s)
		s = nil
	}
	mayBegin := s == nil && ws.inFlight[w.kind] < writesAlone && !ws.isHeld
	// Two writes of one name need two revisions.
	isRepeated := s != nil && s.has(w.op.name)
	isUrgent := time.Until(w.deadline) < recoveryTrips*ws.trip+writeAgainMin
	if mayBegin || isRepeated || isUrgent || ws.isSuspended(w.c.t, w.kind) {
		ws.inFlight[w.kind]++
		return false
	}
	if s == nil {
		s = ws.gather(w)
	}
	s.add(w)
	return true
}

func (w *write) size() int { return len(w.op.name) + len(w.op.data) }

// gather begins a shared request for the writes that are like w. The caller holds the mutex.
func (ws *writes) gather(w *write) *sharedWrite {
	s := newSharedWrite(w.c, w.kind)
	s.timer = time.AfterFunc(gatherMax, func() { ws.endGathering(s) })
	ws.gathering[s.kind] = s
	ws.hasten(s)
	return s
}

// hasten ends the gathering early, unless many requests are in flight. The callers of a finished request
// often write again, so it lets them run first. The caller holds the mutex.
func (ws *writes) hasten(s *sharedWrite) {
	if ws.inFlight[s.kind] >= writesAhead {
		return
	}
	go func() {
		runtime.Gosched()
		ws.endGathering(s)
	}()
}

func (ws *writes) endGathering(s *sharedWrite) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if ws.gathering[s.kind] == s && !ws.isHeld {
		ws.dispatch(s)
	}
}

// withdraw takes w out of its shared request. It returns false if the gathering has ended.
func (ws *writes) withdraw(w *write) bool {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if ws.gathering[w.kind] != w.shared {
		return false
	}
	w.shared.remove(w)
	return true
}

// dispatch ends the gathering. The caller holds the mutex.
func (ws *writes) dispatch(s *sharedWrite) {
	delete(ws.gathering, s.kind)
	s.timer.Stop()
	if len(s.members) < 2 || ws.isSuspended(s.c.t, s.kind) {
		s.conclude(nil)
		return
	}
	ws.inFlight[s.kind]++
	ctx := s.prepare()
	go func() {
		hasSucceeded := s.send(ctx)
		ws.leaveShared(s, hasSucceeded)
	}()
}

func (ws *writes) enter(kind writeKind) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	ws.inFlight[kind]++
}

func (ws *writes) leaveAlone(kind writeKind, took time.Duration, err error) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if err == nil {
		ws.trip = took
	}
	if errors.Is(err, ErrRefused) {
		ws.successesOwed[kind.isConditional] = successesBeforeSharing
	} else if err == nil && ws.successesOwed[kind.isConditional] > 0 {
		ws.successesOwed[kind.isConditional]--
	}
	ws.leave(kind)
}

func (ws *writes) leaveShared(s *sharedWrite, hasSucceeded bool) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if hasSucceeded {
		ws.trip = leaseClock() - s.began
	} else {
		ws.successesOwed[s.kind.isConditional] = successesBeforeSharing
	}
	ws.leave(s.kind)
}

// leave ends a request. The caller holds the mutex.
func (ws *writes) leave(kind writeKind) {
	ws.inFlight[kind]--
	if ws.inFlight[kind] == 0 {
		delete(ws.inFlight, kind)
	}
	if s := ws.gathering[kind]; s != nil {
		ws.hasten(s)
	}
}
