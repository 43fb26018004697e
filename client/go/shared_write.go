package callsign

import (
	"context"
	"errors"
	"net/http"
	"time"
)

// A shared request is a batch. It runs only while all of its callers wait, and is not retried
// once its attempts have failed. So the client sends no write whose call has returned.
//
// If the batch may have been applied, its idempotency key settles that. The client sends a harmless
// request with the same key, the fence:
//
//   - If the fence succeeds, it has taken the key. The batch was not applied, and the cluster refuses
//     any late copy of it. Each write that is still wanted is then sent alone.
//   - If the fence gets "idempotency_mismatch", the batch was decided. Sending it again changes nothing,
//     and returns its results.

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
	cancel  context.CancelFunc // nil if no request is sent

	// These fields are constant once done is closed.
	done        chan struct{}
	r           *request      // nil if none was sent
	began       time.Duration // on leaseClock
	err         error
	isUncertain bool // a copy may have been applied, or may still be

	// If the outcome is unknown then, the holder of turn changes these fields until it is settled.
	turn      chan struct{}
	isSettled bool
	outcome   error
	response  batchResponse
}

func newSharedWrite(c *Client, kind writeKind) *sharedWrite {
	return &sharedWrite{c: c, kind: kind, done: make(chan struct{}), turn: make(chan struct{}, 1)}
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
	s.ops = make([]Op, 0, len(s.members)+1)
	if s.kind.lock != "" {
		s.ops = append(s.ops, GuardOp(s.kind.lock, s.kind.token))
	}
	deadline := s.members[0].deadline
	for _, w := range s.members {
		w.index = len(s.ops)
		s.ops = append(s.ops, w.op)
		if w.deadline.Before(deadline) {
			deadline = w.deadline
		}
	}
	ctx, cancel := context.WithDeadline(context.Background(), deadline)
	s.cancel = cancel
	return ctx
}

func (s *sharedWrite) send(ctx context.Context) {
	defer s.cancel()
	s.r, s.err = s.c.newBatch(s.ops, &s.response)
	if s.err != nil {
		return
	}
	if s.kind.incarnation != 0 {
		s.r.query.Set("incarnation", decimal(s.kind.incarnation))
	}
	s.r.accept = into(&s.response, s.hasAllResults)
	s.r.guardedIn = s.kind.guardedIn
	s.r.isOptional = true
	s.began = leaseClock()
	var a attempt
	a, s.err = s.c.t.change(ctx, s.r)
	s.isUncertain = a.uncertain // also after a refusal, because the key may not have kept that
}

func (s *sharedWrite) hasAllResults() bool {
	if len(s.response.Results) != len(s.ops) {
		return false
	}
	for i, result := range s.response.Results {
		if result.revision() == 0 {
			return false
		}
		if s.ops[i].kind == "put" && (result.Entry == nil || result.Entry.Name != s.ops[i].name) {
			return false
		}
	}
	return true
}

// awaitShared returns the result of w in its shared request, or errNotApplied.
func (w *write) awaitShared(ctx context.Context) (uint64, error) {
	s, t := w.shared, w.c.t
	select {
	case <-s.done:
	case <-ctx.Done():
		if t.writes.withdraw(w) {
			return 0, t.interrupted(ctx, "before a request shared with other writes")
		}
		if s.cancel != nil {
			s.cancel()
		}
		<-s.done
	}
	for failures := 0; ; failures++ {
		revision, err := w.settle(ctx)
		switch {
		case err == nil:
			return revision, nil
		case err == errNotApplied && w.endOf(ctx) == nil:
			return 0, errNotApplied
		case err == errNotApplied:
			return 0, w.failure(ctx, s, ErrUnavailable)
		case s.obstacle() != nil:
			return 0, &undecidedError{kind: ErrUnknown, detail: s.obstacle().Error(), cause: ctx.Err(), failed: true}
		}
		if !sleep(ctx, backoff(failures)) {
			return 0, w.failure(ctx, s, ErrUnknown)
		}
	}
}

// endOf returns the error of the write's context. The shared request may notice the deadline first.
func (w *write) endOf(ctx context.Context) error {
	if ctx.Err() == nil && !time.Now().Before(w.deadline) {
		return context.DeadlineExceeded
	}
	return ctx.Err()
}

// failure returns the error of a write whose context has ended after s was sent.
func (w *write) failure(ctx context.Context, s *sharedWrite, kind error) error {
	own := &undecidedError{kind: kind, detail: "in a request shared with other writes", cause: w.endOf(ctx)}
	if s.err == nil {
		return own
	}
	var shared *undecidedError
	if errors.As(s.err, &shared) {
		own.detail += ": " + shared.detail
		own.failed = shared.failed
	} else {
		own.detail += ": " + reason(s.err)
		own.failed = true
	}
	if last := w.c.t.lastFailure.Load(); last != nil {
		own.detail += "; last cause: " + *last
		own.failed = true
	}
	return own
}

// settle returns the revision of w in its shared request, or errNotApplied. After any other error,
// the outcome is still unknown.
func (w *write) settle(ctx context.Context) (uint64, error) {
	s := w.shared
	err := s.settle(ctx)
	if err == errNotApplied {
		w.shared = nil
	}
	if err != nil {
		return 0, err
	}
	return s.response.Results[w.index].revision(), nil
}

// settle returns nil if the request was applied, and errNotApplied if it never will be.
func (s *sharedWrite) settle(ctx context.Context) error {
	if s.r != nil && s.err == nil {
		return nil
	}
	if !s.isUncertain {
		return errNotApplied
	}
	if !acquire(ctx, s.turn) {
		return s.c.t.interrupted(ctx, "after a request shared with other writes")
	}
	defer func() { <-s.turn }()
	if !s.isSettled {
		s.outcome = s.findOutcome(ctx)
		s.isSettled = s.outcome == nil || s.outcome == errNotApplied
	}
	return s.outcome
}

// obstacle returns why the key of the request can no longer show its outcome, or nil.
func (s *sharedWrite) obstacle() error {
	if s.r.isStranded() {
		return errMoved
	}
	if leaseClock()-s.began >= repeatMax {
		return errForgotten
	}
	return nil
}

// findOutcome sends the fence, and then the request again if that was decided.
func (s *sharedWrite) findOutcome(ctx context.Context) error {
	ctx, cancel := s.c.t.limit(ctx, 0)
	defer cancel()
	ctx, cancel = context.WithTimeout(ctx, repeatMax-(leaseClock()-s.began))
	defer cancel()

	// Each token that may write in an environment may also read a name there.
	fence, err := s.c.newBatch([]Op{GetOp(s.ops[0].name)}, &batchResponse{})
	if err != nil {
		return err
	}
	fence.key = s.r.key
	err = s.sendInSameEra(ctx, fence)
	if err == nil {
		return errNotApplied
	}
	if refusal(err).Code != "idempotency_mismatch" {
		return unsettledBy(err)
	}

	again := *s.r
	again.isOptional = false
	err = s.sendInSameEra(ctx, &again)
	if refusal(err).Code == "batch_refused" {
		return errNotApplied
	}
	return unsettledBy(err)
}

// sendInSameEra sends r only to the cluster that has got the shared request.
func (s *sharedWrite) sendInSameEra(ctx context.Context, r *request) error {
	r.guardedIn = s.r.beganIn
	_, err := s.c.t.do(ctx, r)
	return err
}

// unsettledBy hides a refusal, because that is not the result of any write. A session still needs to
// know if its token was refused.
func unsettledBy(err error) error {
	switch refusal(err).Status {
	case 0, http.StatusUnauthorized, http.StatusForbidden:
		return err
	}
	return &undecidedError{kind: ErrUnknown, detail: reason(err), failed: true}
}
