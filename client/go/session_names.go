package callsign

import (
	"context"
	"errors"
	"time"
)

// keptName is a name that the session registers again if its epoch is not that of the lease.
type keptName struct {
	processID uint64
	epoch     int
}

type droppedName struct {
	name   string
	reason error
}

// change is a put or remove of a session. While its outcome is unknown, it is repeated with the
// same key, and no other change is sent. So a late copy cannot undo a later change.
type change struct {
	op        Op
	r         *request
	entry     Entry
	epoch     int
	sent      time.Duration
	automatic bool // no caller waits for the result
}

// Put registers a name for a process of this node, and keeps it: the name is registered again after
// the lease was lost or a backup was restored. A name that another client removes or replaces is
// not taken back while the lease lasts. The conditions are those of [Client.Put].
//
// After [ErrUnknown], the session repeats the request until it is decided. Then it keeps the name,
// or calls OnNameLost.
func (s *Session) Put(ctx context.Context, name string, processID uint64, conds ...Condition) (Entry, error) {
	return s.apply(ctx, PutOp(name, s.id, processID, conds...))
}

// Remove stops keeping a name, and removes it if this process of the node holds it. After
// [ErrUnknown], the session repeats the request until it is decided.
func (s *Session) Remove(ctx context.Context, name string, processID uint64) (Entry, error) {
	op := RemoveOp(name, IfOwner(s.id, processID))
	op.processID = processID
	return s.apply(ctx, op)
}

// apply sends a change of the program. If the lease is lost, it waits for the next one.
func (s *Session) apply(ctx context.Context, op Op) (Entry, error) {
	ctx, cancel := s.c.t.limit(ctx, 0)
	defer cancel()
	for failures := 0; s.ctx.Err() == nil; failures++ {
		var e Entry
		err := s.inTurn(ctx, func() (err error) {
			e, err = s.begin(ctx, op, false)
			return err
		})
		if !leaseEnded(err) {
			return e, err
		}
		if !sleep(ctx, backoff(failures)) {
			return Entry{}, &undecidedError{ErrUnavailable, "the session has no lease", ctx.Err()}
		}
	}
	return Entry{}, ErrSessionEnded
}

// inTurn calls f with the lock of the names, once no change has an unknown outcome.
func (s *Session) inTurn(ctx context.Context, f func() error) error {
	select {
	case s.turn <- struct{}{}:
		defer func() { <-s.turn }()
	case <-ctx.Done():
		return &undecidedError{ErrUnavailable, "an earlier change of the session is running", ctx.Err()}
	}
	if ch := s.pending; ch != nil {
		if ch.op.kind == "put" && leaseClock()-ch.sent > repeatMax {
			// The key may be forgotten, and a repetition could replace a later holder.
			s.pending, s.names[ch.op.name] = nil, keptName{processID: ch.op.processID}
			notify(s.tend)
		} else if err := s.send(ctx, ch); s.pending != nil {
			return &undecidedError{ErrUnavailable, "an earlier change is not decided: " + err.Error(), ctx.Err()}
		}
	}
	return f()
}

func (s *Session) begin(ctx context.Context, op Op, automatic bool) (_ Entry, err error) {
	l := s.currentLease()
	ch := &change{op: op, epoch: l.epoch, sent: leaseClock(), automatic: automatic}
	if ch.r, err = s.c.newChange(op, l.incarnation, &ch.entry); err == nil {
		err = s.send(ctx, ch)
	}
	if err != nil {
		return Entry{}, err
	}
	return ch.entry, nil
}

// send sends a change and records its outcome.
func (s *Session) send(ctx context.Context, ch *change) error {
	_, err := s.c.t.do(ctx, ch.r)
	// The token may be valid again later.
	open := undecided(err) || refusal(err).Code == "unauthorized"
	if errors.Is(err, ErrUnknown) || (open && s.pending == ch) {
		s.pending, ch.automatic = ch, true
		notify(s.tend)
		return err
	}
	s.pending = nil
	if open {
		return err
	}
	if leaseEnded(err) {
		notify(s.doubt)
	}
	s.record(ch, err)
	if len(s.dropped) > 0 || err != nil || ch.epoch != s.currentLease().epoch {
		notify(s.tend)
	}
	return err
}

// record updates the kept names after a change was decided.
func (s *Session) record(ch *change, err error) {
	name, processID := ch.op.name, ch.op.processID
	kept, isKept := s.names[name]
	isKept = isKept && kept.processID == processID
	holder := refusal(err).Current
	switch {
	case ch.op.kind == "remove":
		if isKept && !permanent(err) {
			delete(s.names, name)
		}
	case err == nil, holder != nil && holder.NodeID == s.id && holder.ProcessID == processID:
		s.names[name] = keptName{processID, ch.epoch}
	case ch.automatic && leaseEnded(err):
		s.names[name] = keptName{processID: processID}
	case ch.automatic:
		if isKept {
			delete(s.names, name)
		}
		s.dropped = append(s.dropped, droppedName{name, err})
	}
}

func (s *Session) keepNames(ctx context.Context) {
	for sleepOrWake(ctx, time.Hour, s.tend) {
		for failures := 0; !s.restoreNames(ctx) && sleep(ctx, backoff(failures)); failures++ {
		}
	}
}

// restoreNames registers the names of earlier epochs, and reports whether it has finished. It
// releases the lock after each name, so that the program can make changes meanwhile.
func (s *Session) restoreNames(ctx context.Context) bool {
	var stale []string
	var dropped []droppedName
	epoch := s.currentLease().epoch
	err := s.inTurn(ctx, func() error {
		for name, kept := range s.names {
			if kept.epoch < epoch {
				stale = append(stale, name)
			}
		}
		dropped, s.dropped = s.dropped, nil
		return nil
	})
	for _, d := range dropped {
		if s.opts.OnNameLost != nil {
			s.opts.OnNameLost(d.name, d.reason)
		}
	}
	for i := 0; i < len(stale) && err == nil; i++ {
		name := stale[i]
		err = s.inTurn(ctx, func() (err error) {
			if kept, ok := s.names[name]; ok && kept.epoch < epoch {
				_, err = s.begin(ctx, PutOp(name, s.id, kept.processID, IfAbsent()), true)
			}
			if kept, ok := s.names[name]; ok && kept.epoch < epoch {
				return err
			}
			return nil
		})
	}
	return err == nil
}
