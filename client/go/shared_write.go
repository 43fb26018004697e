package callsign

import (
	"context"
	"errors"
	"net/http"
	"sync"
	"sync/atomic"
	"time"
)

// A shared request is a batch (docs/decisions/0146-shared-writes.md).
//
//	gathering --> running --> stopped --> decided --> settled
//
// Each state may also lead directly to "settled", in which the outcome is known.
//
//	to running   the gathering ends                          writes.dispatch
//	to stopped   a caller leaves, or the batch has failed    leave, send, call.record
//	to decided   the fence gets "idempotency_mismatch"       sendFence
//	to settled   the batch has a definite result             send
//	             it ends before it was sent                  writes.dispatch, leave
//	             the fence takes the key                     sendFence
//	             the decided batch returns its results       replay
//
// A stopped batch begins no further attempt, but accepts a response until its last caller has left.
// Meanwhile, the other callers send the fence: a harmless request with the same idempotency key.
// Once the batch is decided or settled, no late copy of it has an effect.
//
// The number of the batch is frozen before any caller continues without its response. So the floor has
// passed all copies of the batch, including the replay.

var (
	errNotApplied = errors.New("the shared request has had no effect")
	errForgotten  = errors.New("the cluster may have forgotten the shared request")
)

// sharedWrite is one request for several writes.
type sharedWrite struct {
	c    *Client
	kind writeKind

	// The mutex of writes guards these fields until the gathering ends. Then they are constant.
	timer   *time.Timer
	members []*write
	bytes   int
	ops     []Op
	key     string
	era     *era               // the request and its fence are sent in no later one
	began   time.Duration      // on leaseClock
	cancel  context.CancelFunc // nil if no request is sent

	brake    brake         // applied in the state "stopped" and all later ones
	serial   serial        // of all its copies
	departed atomic.Int32  // callers that have left before it was settled
	turn     chan struct{} // the remaining caller that holds it sends the fence or the replay

	fencing sync.Once
	fenced  chan struct{} // closed in the states "decided" and "settled"

	concluded sync.Once
	settled   chan struct{}
	results   []opResult // constant once settled is closed; nil if the request has had no effect
}

func newSharedWrite(c *Client, kind writeKind) *sharedWrite {
	s := &sharedWrite{c: c, kind: kind, turn: make(chan struct{}, 1)}
	s.fenced = make(chan struct{})
	s.settled = make(chan struct{})
	s.brake.applied = make(chan struct{})
	return s
}

func (s *sharedWrite) has(name string) bool {
	for _, w := range s.members {
		if w.op.name == name {
			return true
		}
	}
	return false
}

func (s *sharedWrite) add(w *write) {
	s.members = append(s.members, w)
	s.bytes += w.size()
	w.shared = s
}

func (s *sharedWrite) remove(w *write) {
	_, s.members = partition(s.members, func(member *write) bool { return member == w })
	s.bytes -= w.size()
	w.shared = nil
}

// prepare lists the operations, and returns the context of the request.
func (s *sharedWrite) prepare() context.Context {
	s.key = randomKey()
	s.began = leaseClock()
	s.era = s.c.t.members.era.Load()
	s.ops = make([]Op, 0, len(s.members)+1)
	if s.kind.isGuarded() {
		s.era = s.kind.guardedIn
		s.ops = append(s.ops, GuardOp(s.kind.lock, s.kind.token))
	}
	var deadline time.Time
	for _, w := range s.members {
		w.index = len(s.ops)
		s.ops = append(s.ops, w.op)
		if w.deadline.After(deadline) {
			deadline = w.deadline
		}
	}
	ctx, cancel := context.WithDeadline(context.Background(), deadline)
	s.cancel = cancel
	return ctx
}

// newRequest returns the batch, which stores its result in *response.
func (s *sharedWrite) newRequest(response *batchResponse) (*request, error) {
	r, err := s.c.newBatch(s.ops, s.key, response)
	if err != nil {
		return nil, err
	}
	if s.kind.incarnation != 0 {
		r.query.Set("incarnation", decimal(s.kind.incarnation))
	}
	r.accept = into(response, func() bool { return s.matches(response.Results) })
	r.guardedIn = s.era
	r.serial = &s.serial
	s.kind.mark(r)
	return r, nil
}

func (s *sharedWrite) matches(results []opResult) bool {
	if len(results) != len(s.ops) {
		return false
	}
	for i, result := range results {
		if result.revision() == 0 {
			return false
		}
		if s.ops[i].kind == "put" && (result.Entry == nil || result.Entry.Name != s.ops[i].name) {
			return false
		}
	}
	return true
}

// send makes the attempts of the batch, and reports whether it has succeeded with all of its callers.
func (s *sharedWrite) send(ctx context.Context) bool {
	defer s.cancel()
	var response batchResponse
	r, err := s.newRequest(&response)
	if err != nil {
		s.conclude(nil)
		return false
	}
	r.isOptional = true
	r.brake = &s.brake
	var a attempt
	if s.kind.isGuarded() {
		a, err = s.c.t.change(ctx, r)
	} else {
		a, err = s.c.t.do(ctx, r)
	}
	switch {
	case err == nil:
		s.conclude(response.Results)
	case a.uncertain: // also after a refusal, because the key may not have kept that
		s.brake.apply()
	default:
		s.conclude(nil)
	}
	return err == nil && s.departed.Load() == 0
}

// conclude settles the request, and ends its attempts. results is nil if it has had no effect.
func (s *sharedWrite) conclude(results []opResult) {
	s.concluded.Do(func() {
		s.results = results
		close(s.settled)
		s.markFenced()
		s.brake.apply()
		if s.cancel != nil {
			s.cancel()
		}
	})
}

func (s *sharedWrite) isSettled() bool { return isClosed(s.settled) }

func (s *sharedWrite) markFenced() { s.fencing.Do(func() { close(s.fenced) }) }

// keyLeft returns for how long the cluster is sure to remember the key of the request.
func (s *sharedWrite) keyLeft() time.Duration { return repeatMax - (leaseClock() - s.began) }

// obstacle returns why the key of the request can no longer show its outcome, or nil.
func (s *sharedWrite) obstacle() error {
	if s.era.isOver.Load() {
		return errMoved
	}
	if s.keyLeft() <= 0 {
		return errForgotten
	}
	return nil
}

// leave stops the request for a caller that no longer waits. It does not block.
func (s *sharedWrite) leave() {
	departed := s.departed.Add(1)
	if wasSent := s.brake.apply(); wasSent {
		s.c.t.writer.freeze(&s.serial)
	} else {
		s.conclude(nil)
	}
	if int(departed) == len(s.members) {
		s.cancel()
	}
}

// settle finds the outcome of a stopped request. After an error, that is still unknown.
func (s *sharedWrite) settle(ctx context.Context) error {
	if s.isSettled() {
		return nil
	}
	s.c.t.writer.freeze(&s.serial)
	if err := s.inTurn(ctx, s.fenced, s.sendFence); err != nil {
		return err
	}
	return s.inTurn(ctx, s.settled, s.replay)
}

// inTurn lets one goroutine at a time call step, until done is closed. That interrupts it.
func (s *sharedWrite) inTurn(ctx context.Context, done chan struct{}, step func(context.Context) error) error {
	if isClosed(done) {
		return nil
	}
	ctx, cancel := s.c.t.limit(ctx, 0)
	defer cancel()
	if !acquire(ctx, s.turn) {
		return s.c.t.interrupted(ctx, "after a request shared with other writes")
	}
	defer func() { <-s.turn }()
	if isClosed(done) {
		return nil
	}

	ctx, interrupt := context.WithTimeout(ctx, s.keyLeft())
	defer interrupt()
	go func() {
		select {
		case <-done:
			interrupt()
		case <-ctx.Done():
		}
	}()
	err := step(ctx)
	if isClosed(done) {
		return nil
	}
	return unsettledBy(err)
}

func (s *sharedWrite) sendFence(ctx context.Context) error {
	// Each token that may write in an environment may also read a name there.
	r, err := s.c.newBatch([]Op{GetOp(s.ops[0].name)}, s.key, &batchResponse{})
	if err != nil {
		return err
	}
	r.guardedIn = s.era
	r.lane = laneFence
	s.kind.mark(r)
	_, err = s.c.t.do(ctx, r)
	if err == nil {
		s.conclude(nil)
	} else if refusal(err).Code == "idempotency_mismatch" {
		s.markFenced()
	}
	return err
}

// replay sends a decided request again, which only returns its results.
func (s *sharedWrite) replay(ctx context.Context) error {
	var response batchResponse
	r, err := s.newRequest(&response)
	if err != nil {
		return err
	}
	if s.kind.isGuarded() {
		r.sequence = 1 // a known key counts before the number, so this can overtake nothing
	}
	_, err = s.c.t.do(ctx, r)
	if err == nil {
		s.conclude(response.Results)
	} else if refusal(err).Code == "batch_refused" {
		s.conclude(nil)
	}
	return err
}

func isDenial(err error) bool {
	status := refusal(err).Status
	return status == http.StatusUnauthorized || status == http.StatusForbidden
}

// unsettledBy hides a refusal, because that is not the result of any write. A caller still needs to
// know if its token was refused.
func unsettledBy(err error) error {
	if undecided(err) || isDenial(err) {
		return err
	}
	return &undecidedError{kind: ErrUnknown, detail: reason(err), failed: true}
}

// awaitShared returns the result of w in its shared request, or errNotApplied.
func (w *write) awaitShared(ctx context.Context) (uint64, error) {
	s, t := w.shared, w.c.t
	select {
	case <-s.brake.applied:
	case <-ctx.Done():
		if t.writes.withdraw(w) {
			return 0, t.interrupted(ctx, "before a request shared with other writes")
		}
	}
	for failures := 0; !s.isSettled() && ctx.Err() == nil && s.obstacle() == nil; failures++ {
		if err := s.settle(ctx); err != nil {
			sleepOrWake(ctx, backoff(failures), s.settled)
		}
	}
	if !s.isSettled() {
		s.leave()
	}
	if !s.isSettled() {
		return 0, s.failure(ctx, ErrUnknown)
	}
	revision, err := w.result()
	if err != nil && ctx.Err() != nil {
		return 0, s.failure(ctx, ErrUnavailable)
	}
	return revision, err
}

// result returns the revision of w in its settled request, or errNotApplied.
func (w *write) result() (uint64, error) {
	results := w.shared.results
	if results == nil {
		w.shared = nil
		return 0, errNotApplied
	}
	return results[w.index].revision(), nil
}

// failure returns the error of a write that has left s.
func (s *sharedWrite) failure(ctx context.Context, kind error) error {
	if kind == ErrUnknown && s.obstacle() != nil {
		return &undecidedError{kind: kind, detail: s.obstacle().Error(), cause: ctx.Err(), failed: true}
	}
	err := s.c.t.interrupted(ctx, "in a request shared with other writes")
	err.kind = kind
	if s.began != 0 && leaseClock()-s.began >= responseMax {
		err.failed = true
	}
	return err
}
