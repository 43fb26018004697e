package callsign

import (
	"context"
	"errors"
	"sync/atomic"
	"time"
)

// errTicketGone ends the wait of a ticket that the cluster no longer has, or whose grant was taken
// away before the work began.
var errTicketGone = errors.New("callsign: the request for the lock has ended")

// ticketState is what the cluster is known to have. It only rises, because responses overtake each
// other.
type ticketState int

const (
	ticketUnknown ticketState = iota // no response yet
	ticketWaiting
	ticketHeld
	ticketLost
	ticketGone
)

// ticketUse is what the program does with a ticket.
type ticketUse int

const (
	useAwaited  ticketUse = iota // a call waits for the lock
	useWorking                   // the program has the lock, and has not released it
	useUnwanted                  // the ticket is to be released
	useForeign                   // another client made it for this node
)

// ticket is one attempt to get a lock.
type ticket struct {
	ticketID
	try  bool
	use  ticketUse
	work *lockContext

	state    ticketState
	token    uint64
	proof    renewal     // the last one that is valid for this ticket
	expected ticketState // the state that the running heartbeat has yet to prove

	hasQueued    bool // it has waited in the cluster while it was awaited
	isPending    bool // it is queued or in flight, so a release cannot overtake its acquire
	needsRelease bool // the cluster may have it, even after the release that is in flight

	decided    chan struct{} // closed when useAwaited ends
	refusal    error         // nil after a grant
	released   chan struct{} // made with useUnwanted; closed when the ticket is forgotten
	releaseErr error
}

// tickets is the record of the tickets of one lease. It sends nothing and never blocks. The mutex
// of its locker guards it.
type tickets struct {
	byID            map[ticketID]*ticket
	outbox          []*ticket // to be acquired or released
	firstID, nextID uint64    // the range of the process ids that this record has made
	working         int       // tickets with useWorking
	waiting         int       // tickets with useAwaited and hasQueued
	history         *historyTracker
	jumps           jumpDetector
	nextStop        time.Duration // no work has to stop before this time
	beatNow         chan struct{} // asks for a heartbeat
	stopSooner      chan struct{} // reports that nextStop has fallen
	paceChanged     chan struct{} // reports the first ticket, and the first one that waits
	cursor          uint64        // the record has all changes up to this position of the list
	forgotten       uint64        // counts the calls of forget
}

func newTickets(history *historyTracker) tickets {
	id := 1<<52 + random()%(1<<51) // far above pids and counters, and below 2^53 for JavaScript
	return tickets{
		byID: map[ticketID]*ticket{}, firstID: id, nextID: id, history: history, beatNow: make(chan struct{}, 1),
		stopSooner: make(chan struct{}, 1), paceChanged: make(chan struct{}, 1), jumps: newJumpDetector(),
	}
}

func (ts *tickets) add(t *ticket) {
	if !ts.hadTickets() {
		notify(ts.paceChanged)
	}
	t.ProcessID = ts.nextID
	ts.nextID++
	ts.byID[t.ticketID] = t
	ts.enqueue(t)
}

func (ts *tickets) hadTickets() bool { return ts.nextID != ts.firstID }

func (ts *tickets) enqueue(t *ticket) {
	if !t.isPending {
		t.isPending = true
		ts.outbox = append(ts.outbox, t)
	}
}

// takeBatch removes the items of the next request from the outbox.
func (ts *tickets) takeBatch() (b lockBatch) {
	for len(ts.outbox) > 0 && b.size() < batchItemsMax {
		t := ts.outbox[0]
		ts.outbox = ts.outbox[1:]
		switch {
		case t.use == useAwaited:
			b.acquires = append(b.acquires, t)
		case t.use == useWorking: // a list has shown the grant
			t.isPending = false
		case t.needsRelease:
			t.needsRelease = false
			b.releases = append(b.releases, t)
		default:
			ts.forget(t, nil)
		}
	}
	return b
}

// learn notes the state that the cluster has reported, in a request that was sent after proof.
func (ts *tickets) learn(t *ticket, state ticketState, token uint64, proof renewal) {
	isKnownGrant := token != 0 && token == t.token // a release in flight ends it
	t.needsRelease = t.needsRelease || !isKnownGrant
	if state == ticketHeld && t.state == ticketHeld && token != t.token {
		state = ticketLost // this is a later grant, for a late copy of the acquire
	}
	isNews := state > t.state
	if isNews {
		t.state, t.token = state, token
	}
	if isNews && state == ticketWaiting && t.use == useAwaited {
		ts.beginWait(t)
	}
	if t.state >= ticketLost {
		ts.interrupt(t, ErrNameRemoved, errTicketGone)
		return
	}
	ts.prove(t, proof)
	if isNews && t.isGrantDelayed() {
		notify(ts.beatNow)
	}
}

func (ts *tickets) beginWait(t *ticket) {
	t.hasQueued = true
	ts.waiting++
	if ts.waiting == 1 {
		notify(ts.paceChanged)
	}
}

func (ts *tickets) endWait(t *ticket) {
	if t.hasQueued {
		ts.waiting--
	}
	close(t.decided)
}

func (t *ticket) isGrantDelayed() bool { return t.state == ticketHeld && t.use == useAwaited }

// learnListed notes an item of a list, and returns its ticket. An own ticket that was forgotten
// comes from a late copy of an acquire, and is released.
func (ts *tickets) learnListed(item listedTicket) *ticket {
	t := ts.byID[item.ticketID]
	if t == nil {
		t = &ticket{ticketID: item.ticketID, use: useForeign}
		ts.byID[t.ticketID] = t
		if ts.firstID <= t.ProcessID && t.ProcessID < ts.nextID {
			ts.discard(t)
		}
	}
	ts.learn(t, ticketStates[item.State], item.Token, t.proof)
	return t
}

// prove moves the deadline of a ticket, and lets its work begin if it may. A proof that comes too
// late revives no work.
func (ts *tickets) prove(t *ticket, proof renewal) {
	if proof.sent > t.proof.sent {
		t.proof = proof
	}
	if t.isGrantDelayed() {
		ts.noticeJump()
	}
	now := leaseClock()
	precedesJump := t.proof.sent < ts.jumps.jumpedAt
	hasHalfLeft := !precedesJump && t.proof.end()-now >= t.proof.ttl/2
	begins := t.isGrantDelayed() && ts.history.permits(t.token, now) && hasHalfLeft
	continues := t.use == useWorking && !t.work.isLost(now)
	if begins || continues {
		stopAt := t.proof.stopAt()
		if precedesJump {
			stopAt = min(stopAt, t.stopAt())
		}
		ts.setStop(t, stopAt)
	}
	if begins {
		t.use, t.work.token = useWorking, t.token
		t.work.era = ts.history.era.Load()
		ts.working++
		ts.endWait(t)
	}
}

func (t *ticket) stopAt() time.Duration { return time.Duration(t.work.stopAt.Load()) }

func (ts *tickets) setStop(t *ticket, stopAt time.Duration) {
	t.work.stopAt.Store(int64(stopAt))
	if stopAt < ts.nextStop {
		ts.nextStop = stopAt
		notify(ts.stopSooner)
	}
}

// noticeJump counts a jump of the wall clock as time that has passed, and asks for a new proof.
func (ts *tickets) noticeJump() {
	jump := ts.jumps.measure()
	if jump == 0 {
		return
	}
	earliest := ts.jumps.jumpedAt + jumpGrace
	for _, t := range ts.withUse(useWorking) {
		if t.stopAt() > earliest {
			ts.setStop(t, max(t.stopAt()-jump, earliest))
		}
	}
	notify(ts.beatNow)
}

// expect notes what the next heartbeat has to prove, and returns the summary that it should have.
func (ts *tickets) expect() (sum lockSummary) {
	for _, t := range ts.byID {
		t.expected = t.state
		switch t.state {
		case ticketWaiting:
			sum.Waiting++
		case ticketHeld:
			sum.Held++
			sum.Tokens = (sum.Tokens + t.token) % (1 << 53)
		case ticketLost:
			sum.Lost++
		}
	}
	return sum
}

func (ts *tickets) proveExpected(proof renewal) {
	for _, t := range ts.byID {
		if t.expected != ticketUnknown {
			ts.prove(t, proof)
		}
	}
}

func (ts *tickets) proveListed(items []listedTicket, proof renewal) {
	for _, item := range items {
		t, state := ts.learnListed(item), ticketStates[item.State]
		if state != ticketUnknown && state >= t.expected {
			t.expected = ticketUnknown
			ts.prove(t, proof)
		}
	}
}

// loseUnlisted ends the tickets that a complete list has not proven.
func (ts *tickets) loseUnlisted() {
	for id, t := range ts.byID {
		if t.expected == ticketUnknown {
			continue
		}
		t.state = ticketGone
		ts.interrupt(t, ErrNameRemoved, errTicketGone)
		if t.use == useForeign {
			delete(ts.byID, id)
		}
	}
}

// noticeMove cancels all work, and lets the waiters queue again. The heartbeat shows what the new
// cluster knows of the lease.
func (ts *tickets) noticeMove() {
	for _, t := range ts.byID {
		ts.interrupt(t, ErrNoProof, errTicketGone)
	}
	ts.cursor = 0
	notify(ts.beatNow)
}

// stopUnproven cancels the work whose time is over, and returns the time until the next check.
func (ts *tickets) stopUnproven(now time.Duration) time.Duration {
	if now >= ts.nextStop {
		ts.nextStop = now + time.Hour
		for _, t := range ts.byID {
			if t.use == useWorking && !t.work.isLost(now) {
				ts.nextStop = min(ts.nextStop, t.stopAt())
			}
		}
	}
	return ts.nextStop - now
}

// interrupt cancels the work of a ticket with cause, or ends its wait with err.
func (ts *tickets) interrupt(t *ticket, cause, err error) {
	if t.use == useWorking {
		t.work.lose(cause)
	}
	ts.refuse(t, err)
}

// refuse ends the wait for a ticket, unless it has ended.
func (ts *tickets) refuse(t *ticket, err error) {
	if t.use == useAwaited {
		t.work.cancel(context.Canceled)
		t.refusal = err
		ts.endWait(t)
		ts.discard(t)
	}
}

func (ts *tickets) discard(t *ticket) {
	t.use, t.released = useUnwanted, make(chan struct{})
	ts.enqueue(t)
}

// forget removes an unwanted ticket, with err as the result of its release.
func (ts *tickets) forget(t *ticket, err error) {
	delete(ts.byID, t.ticketID)
	ts.forgotten++
	t.releaseErr = err
	close(t.released)
}

func (ts *tickets) withUse(use ticketUse) (list []*ticket) {
	for _, t := range ts.byID {
		if t.use == use {
			list = append(list, t)
		}
	}
	return list
}

// historyTracker notices that a cluster was restored or rebuilt. The cluster may then have forgotten
// a holder that is cut off and still works, so no work begins for one TTL. Work also waits for one
// TTL after a move to another cluster.
type historyTracker struct {
	ttl        time.Duration
	revision   uint64               // of the registry, in the last response
	quietUntil time.Duration        // on leaseClock
	era        *atomic.Pointer[era] // of the client
}

func (t *transport) newHistoryTracker(ttl time.Duration) *historyTracker {
	return &historyTracker{ttl: ttl, era: &t.members.era}
}

// note records the revision of a response, or nothing for 0. It reports whether the history has
// changed.
func (h *historyTracker) note(revision uint64) bool {
	if revision == 0 {
		return false
	}
	changed := revision < h.revision || h.isLeap(revision)
	h.revision = revision
	if changed {
		h.quietUntil = leaseClock() + h.ttl
	}
	return changed
}

// permits reports whether work may begin with a token. After a leap, the next heartbeat starts the
// quiet time.
func (h *historyTracker) permits(token uint64, now time.Duration) bool {
	return !h.isLeap(token) && !h.isQuiet(now)
}

func (h *historyTracker) isQuiet(now time.Duration) bool {
	return now < h.quietUntil || !h.era.Load().permitsWork(now, h.ttl)
}

func (h *historyTracker) isLeap(revision uint64) bool {
	return h.revision != 0 && revision >= h.revision+restoreRevisions
}
