package callsign

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"
)

// attributesKey takes the place of a name for changes of the attributes, so that they are ordered,
// completed and restored in the same way. It is not a valid name.
const attributesKey = ""

// keptName is a name that the session registers again if its epoch is not that of the lease.
type keptName struct {
	processID uint64
	epoch     int
	version   uint64 // differs after each change by the session
}

// turn orders the changes of one name. The session's mutex guards its fields, and only the holder
// of lock changes pending.
type turn struct {
	lock    chan struct{}
	users   int     // goroutines that hold or await lock
	pending *change // its outcome is unknown
}

// clear ends the repetition of the pending change, if there is one.
func (t *turn) clear() {
	if t.pending != nil && t.pending.unlist != nil {
		t.pending.unlist()
	}
	t.pending = nil
}

// change is a put, a remove or new attributes. While its outcome is unknown, it is repeated with
// the same key, and no other change of its name is sent. So a late copy cannot undo a later change.
type change struct {
	op         Op
	attributes map[string]string // if op.name is attributesKey
	automatic  bool              // no caller waits for the result
	isTrial    bool              // restoreName decides about a holder on the session's own node

	identified bool // the attributes were sent after the first lock
	r          *request
	put        *write // of a put, which uses r unless it shares a request
	unlist     func() // removes it from the repeats of the client; nil unless it is listed there
	entry      Entry
	epoch      int
	sent       time.Duration
}

// Put registers a name for a process of this node, and keeps it: the name is registered again after
// the lease was lost or a backup was restored. A name that another client removes or replaces is
// reported to OnNameLost, and not taken back. The conditions are those of [Client.Put].
//
// After [ErrUnknown], the session repeats the request until it is decided. Then it keeps the name,
// or calls OnNameLost. A repetition never replaces a later change of the name by the same client.
func (s *Session) Put(ctx context.Context, name string, processID uint64, conds ...Condition) (Entry, error) {
	if err := checkName(name); err != nil {
		return Entry{}, err
	}
	return s.apply(ctx, change{op: PutOp(name, s.id, processID, conds...)})
}

// Remove stops keeping a name, and removes it if this process of the node holds it. After
// [ErrUnknown], the session repeats the request until it is decided.
func (s *Session) Remove(ctx context.Context, name string, processID uint64) (Entry, error) {
	if err := checkName(name); err != nil {
		return Entry{}, err
	}
	op := RemoveOp(name, IfOwner(s.id, processID))
	op.nodeID, op.processID = s.id, processID
	return s.apply(ctx, change{op: op})
}

// SetAttributes replaces all attributes of the node, also for later incarnations. The names stay.
// After [ErrUnknown], the session repeats the request until it is decided.
func (s *Session) SetAttributes(ctx context.Context, attributes map[string]string) error {
	_, err := s.apply(ctx, change{op: Op{name: attributesKey}, attributes: copyAttributes(attributes)})
	return err
}

// identify adds host name and pid to the attributes, in the background.
func (s *Session) identify() {
	if s.identified.Load() {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.identified.Store(true)
	s.names[attributesKey] = keptName{}
	notify(s.tend)
}

// published returns the program's attributes, with host name and pid once the session uses locks.
func (s *Session) published(attributes map[string]string) map[string]string {
	if s.identified.Load() {
		return withIdentity(attributes)
	}
	return attributes
}

// apply sends a change of the program. If the lease is lost, it waits for the next one.
func (s *Session) apply(ctx context.Context, wanted change) (Entry, error) {
	if s.ctx.Err() != nil {
		return Entry{}, ErrSessionEnded
	}
	ctx, cancel := s.c.t.limit(ctx, 0)
	defer cancel()
	t, err := s.takeTurn(ctx, wanted.op.name)
	if err != nil {
		return Entry{}, err
	}
	defer s.endTurn(wanted.op.name, t)
	if err := s.settle(ctx, t); err != nil {
		return Entry{}, s.unavailable(ctx, "an earlier change is not decided", err)
	}
	s.c.overtake(wanted.op)
	for failures := 0; s.ctx.Err() == nil; failures++ {
		e, err := s.begin(ctx, t, wanted)
		if !leaseEnded(err) {
			return e, err
		}
		if !sleep(ctx, backoff(failures)) {
			return Entry{}, s.unavailable(ctx, "the session has no lease", s.health.problem())
		}
	}
	return Entry{}, ErrSessionEnded
}

// unavailable returns the error for a change that was not sent. The problem may be nil.
func (s *Session) unavailable(ctx context.Context, detail string, problem error) error {
	if problem != nil {
		detail += ": " + reason(problem)
	}
	return &undecidedError{kind: ErrUnavailable, detail: detail, cause: ctx.Err()}
}

// takeTurn waits for the running changes of a name. Call endTurn after a success.
func (s *Session) takeTurn(ctx context.Context, name string) (*turn, error) {
	s.mu.Lock()
	t := s.turns[name]
	if t == nil {
		t = &turn{lock: make(chan struct{}, 1)}
		s.turns[name] = t
	}
	t.users++
	s.mu.Unlock()
	if !acquire(ctx, t.lock) {
		s.leaveTurn(name, t)
		return nil, s.unavailable(ctx, "an earlier change is running", s.health.problem())
	}
	return t, nil
}

func (s *Session) endTurn(name string, t *turn) {
	<-t.lock
	s.leaveTurn(name, t)
}

func (s *Session) leaveTurn(name string, t *turn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	t.users--
	if t.users == 0 && t.pending == nil {
		delete(s.turns, name)
	}
}

// settle repeats the change whose outcome is unknown, if there is one. It returns an error if that
// remains undecided.
func (s *Session) settle(ctx context.Context, t *turn) error {
	ch := t.pending
	if ch == nil {
		return nil
	}
	if ch.put != nil && (leaseClock()-ch.sent > repeatMax || !ch.put.canRepeat()) {
		// The key may be forgotten, and a repetition could replace a later holder.
		s.mu.Lock()
		defer s.mu.Unlock()
		t.clear()
		s.keep(ch, 0)
		return nil
	}
	err := s.send(ctx, t, ch)
	if t.pending == nil {
		return nil
	}
	return err
}

// begin sends a new change under the current lease.
func (s *Session) begin(ctx context.Context, t *turn, ch change) (_ Entry, err error) {
	l := s.currentLease()
	ch.epoch, ch.sent = l.epoch, leaseClock()
	if ch.op.name == attributesKey {
		ch.identified = s.identified.Load()
		ch.r = newLease(s.id, s.opts.TTL, s.opts.Address, s.published(ch.attributes), &nodeInfo{})
		ch.r.query = incarnationQuery(l.incarnation)
	} else {
		ch.r, err = s.c.newChange(ch.op, l.incarnation, &ch.entry)
		if err != nil {
			return Entry{}, err
		}
	}
	if ch.op.kind == "put" {
		ch.put = s.c.newSharable(ch.op, func(ctx context.Context) (uint64, error) {
			_, err := s.c.t.do(ctx, ch.r)
			return ch.entry.Revision, err
		})
		ch.put.kind.incarnation = l.incarnation
	}
	if err := s.send(ctx, t, &ch); err != nil {
		return Entry{}, err
	}
	return ch.entry, nil
}

// transmit sends a change, or repeats it if it is pending.
func (s *Session) transmit(ctx context.Context, t *turn, ch *change) error {
	if ch.put == nil {
		_, err := s.c.t.do(ctx, ch.r)
		return err
	}
	send := ch.put.do
	if t.pending == ch {
		send = ch.put.repeat
	}
	revision, err := send(ctx)
	ch.entry = ch.op.entry(revision)
	return err
}

// send sends a change and records its outcome.
func (s *Session) send(ctx context.Context, t *turn, ch *change) error {
	err := s.transmit(ctx, t, ch)
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case errors.Is(err, ErrUnknown):
		if t.pending == nil {
			notify(s.tend)
		}
		if !ch.automatic && ch.op.name != attributesKey { // its call is about to return
			ch.unlist = s.c.t.repeats.add(s, ch)
		}
		t.pending, ch.automatic = ch, true
	case undecided(err), refusal(err).Status == http.StatusUnauthorized:
		// This says nothing about an earlier copy, and the token may be valid again later.
	default:
		t.clear()
		s.record(ch, err)
	}
	if leaseEnded(err) {
		notify(s.locker.Load().beatNow)
	}
	return err
}

// record updates the kept names after a change was decided. The caller holds the mutex.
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
		if ch.automatic && permanent(err) {
			s.reportRefusal(fmt.Sprintf("could not remove %q", name), err)
		}
	case err == nil, holder != nil && holder.NodeID == s.id && holder.ProcessID == processID:
		s.keep(ch, ch.epoch)
	case ch.isTrial && holder != nil && holder.NodeID == s.id:
		// The name stays in its earlier epoch.
	case isSuperseded(err):
		if !isKept {
			s.reportLoss(name, errOvertaken)
		}
	case ch.automatic && leaseEnded(err):
		s.keep(ch, 0)
	case ch.automatic:
		if isKept {
			delete(s.names, name)
		}
		s.reportLoss(name, err)
	}
}

// keep notes what a change has set in an epoch. The caller holds the mutex.
func (s *Session) keep(ch *change, epoch int) {
	if ch.op.name == attributesKey {
		s.attributes = ch.attributes
		if ch.identified != s.identified.Load() {
			epoch = 0
		}
	}
	s.keeps++
	s.names[ch.op.name] = keptName{ch.op.processID, epoch, s.keeps}
	if epoch < s.lease.epoch {
		notify(s.tend)
	}
}

func (s *Session) reportLoss(name string, err error) {
	switch {
	case name == attributesKey:
		s.reportRefusal("could not set its attributes", err)
	case s.opts.OnNameLost != nil:
		s.health.callbacks.add(func() { s.opts.OnNameLost(name, err) })
	default:
		s.health.warn(fmt.Sprintf("has lost the name %q", name), err)
	}
}

// reportRefusal reports a change that was refused after its call had returned.
func (s *Session) reportRefusal(what string, err error) {
	s.health.warn(what, err)
	s.health.tell(err)
}
