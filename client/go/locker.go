package callsign

import (
	"context"
	"errors"
	"sync"
	"time"
)

// errTicketGone ends the wait of a ticket that the cluster no longer has, or whose grant was taken
// away before the work began.
var errTicketGone = errors.New("callsign: the request for the lock has ended")

// ticketState is what the cluster is known to have. It only rises, because responses and news
// overtake each other.
type ticketState int

const (
	ticketUnknown ticketState = iota // no response yet
	ticketWaiting
	ticketHeld
	ticketLost
	ticketGone // refused, or ended with its lease
)

// ticketUse is what the program does with a ticket.
type ticketUse int

const (
	useAwaited  ticketUse = iota // a call waits for the lock
	useWorking                   // the program has the lock, and has not released it
	useUnwanted                  // the ticket is to be released
	useEnded                     // the locker has forgotten it
)

// ticket is one attempt to get a lock. The mutex of the locker guards the fields that change.
type ticket struct {
	ticketID
	try    bool
	parent context.Context // of the work

	incarnation uint64 // of the lease that it has, or waits for
	state       ticketState
	token       uint64
	deadline    time.Duration // on leaseClock
	expected    ticketState   // the state that the running list must show at least

	use      ticketUse
	sending  bool // its acquire is in flight, so a release could overtake it
	mayExist bool // the cluster may have it, also as a former holder

	decided chan struct{} // closed when useAwaited ends; then lock or refusal is set
	lock    *Lock
	refusal error

	released   chan struct{} // made by Release; closed with useEnded
	releaseErr error
}

// locker has the tickets of one node, for a session or a call of Lead. It follows docs/locks.md.
//
// The owner sends the heartbeats, and reports on the lease with leaseRenewed and leaseLost. The
// locker sends acquires and releases (locker_send.go), and follows the tickets in the cluster
// (locker_proof.go). Its goroutines and timers do not depend on the number of tickets.
type locker struct {
	c       *Client
	nodeID  uint64
	ttl     time.Duration
	health  *health
	beatNow chan struct{} // asks the owner for a heartbeat now
	audits  chan struct{} // asks for a list of the tickets

	// close cancels following. removeNode cancels sending.
	following, sending         context.Context
	stopFollowing, stopSending context.CancelFunc
	followers                  sync.WaitGroup

	mu          sync.Mutex
	tickets     map[uint64]*ticket // by process id
	nextProcess uint64
	working     int   // tickets with useWorking
	used        bool  // an acquire was sent
	closed      error // why no further lock is granted; nil while open

	incarnation uint64
	leaseEnd    time.Duration // on leaseClock; 0 without a lease
	history     *historyTracker
	nextCheck   time.Duration      // no lock has to be stopped or handed out before this time
	stopPoll    context.CancelFunc // nil without a poll

	acquires, releases []*ticket
	senders            int
	senderStarting     bool          // a sender has not yet taken its first batch
	drained            chan struct{} // closed when the last sender ends; nil without one
}

func (c *Client) newLocker(nodeID uint64, ttl time.Duration, h *health, b *historyTracker) *locker {
	k := &locker{
		c: c, nodeID: nodeID, ttl: ttl, health: h, history: b, tickets: map[uint64]*ticket{},
		beatNow: make(chan struct{}, 1), audits: make(chan struct{}, 1),
		// These ids are far above pids and counters, and below 2^53 for JavaScript.
		nextProcess: 1<<52 + random()%(1<<51),
	}
	k.following, k.stopFollowing = context.WithCancel(context.Background())
	k.sending, k.stopSending = context.WithCancel(context.Background())
	return k
}

// lock makes one ticket, and waits until the work may begin. Its context derives from parent.
func (k *locker) lock(ctx, parent context.Context, name string, try bool) (*Lock, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	t := &ticket{ticketID: ticketID{EnvID: k.c.env, Name: name}, try: try, parent: parent, decided: make(chan struct{})}
	if err := k.add(t); err != nil {
		return nil, err
	}
	select {
	case <-t.decided:
	case <-ctx.Done():
		k.mu.Lock()
		k.refuse(t, ctx.Err())
		k.mu.Unlock()
	}
	return t.lock, t.refusal
}

func (k *locker) add(t *ticket) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.closed != nil {
		return k.closed
	}
	t.ProcessID, t.incarnation = k.nextProcess, k.incarnation
	k.nextProcess++
	k.tickets[t.ProcessID] = t
	k.acquires = append(k.acquires, t)
	k.startSender()
	return nil
}

// release ends the work of a ticket, and waits until the cluster has ended the ticket.
func (k *locker) release(ctx context.Context, t *ticket) error {
	if k.endWork(t) {
		return k.removeNode(ctx)
	}
	select {
	case <-t.released:
		return t.releaseErr
	case <-ctx.Done():
		return releaseUndecided(ctx.Err(), k.health.problem())
	}
}

// endWork reports whether this was the last work of a closed locker.
func (k *locker) endWork(t *ticket) (wasLast bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if t.use != useWorking {
		return false
	}
	k.working--
	t.released = make(chan struct{})
	k.discard(t)
	return k.closed != nil && k.working == 0
}

func releaseUndecided(cause, problem error) error {
	detail := "the release is not confirmed"
	if problem != nil {
		detail += ": " + reason(problem)
	}
	return &undecidedError{kind: ErrUnknown, detail: detail, cause: cause}
}

// refuseWaiters ends all waits with an error. Work continues.
func (k *locker) refuseWaiters(err error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, t := range k.tickets {
		k.refuse(t, err)
	}
}

// close ends all waits with the given error, and cancels all work. It reports whether the node may
// be removed. Otherwise, the release of the last lock removes it.
func (k *locker) close(why error) (isIdle bool) {
	k.mu.Lock()
	if k.closed == nil {
		k.closed = why
	}
	for _, t := range k.tickets {
		k.interrupt(t, why)
	}
	isIdle = k.working == 0
	k.mu.Unlock()
	k.stopFollowing()
	k.followers.Wait()
	return isIdle
}

// removeNode ends the lease, and so releases all tickets. Call it after close, when no work runs. If
// no replica decides that, it continues in the background: a new leader of the cluster restarts the
// lease, and the next holder would wait for it.
func (k *locker) removeNode(ctx context.Context) error {
	k.mu.Lock()
	incarnation, used := k.incarnation, k.used
	k.mu.Unlock()
	err := k.c.removeNode(ctx, k.nodeID, incarnation)
	if leaseEnded(err) {
		err = nil
	}
	if err == nil {
		k.awaitSenders(ctx) // the removal does not release the tickets of an earlier lease
	}
	if undecided(err) && used {
		k.c.removeNodeLater(k.nodeID, incarnation)
	}

	k.mu.Lock()
	for _, t := range k.tickets {
		k.forget(t, err)
	}
	k.mu.Unlock()
	k.stopSending()
	k.awaitSenders(context.Background())
	return err
}

// The callers of the following methods hold the mutex.

// learn notes the state that the cluster has reported for a ticket.
func (k *locker) learn(t *ticket, state ticketState, token uint64) {
	if state == ticketHeld && t.state == ticketHeld && token != t.token {
		state = ticketLost // this is a later grant, for a late copy of the acquire
	}
	if state <= t.state {
		return
	}
	t.state, t.token, t.mayExist = state, token, true
	switch state {
	case ticketHeld:
		if !k.handOut(t, leaseClock()) {
			notify(k.beatNow)
		}
	case ticketLost, ticketGone:
		k.interrupt(t, errTicketGone)
	}
}

// handOut gives a held lock to the call that waits for it. It returns false if the work must not
// begin yet.
func (k *locker) handOut(t *ticket, now time.Duration) bool {
	if t.state != ticketHeld || t.use != useAwaited {
		return true
	}
	if now < k.history.quietUntil {
		k.nextCheck = shorter(k.nextCheck, k.history.quietUntil)
		return false
	}
	if t.deadline-now < k.ttl/2 || k.history.isLeap(t.token) {
		return false
	}
	l := &Lock{locker: k, ticket: t, token: t.token}
	l.ctx.Context, l.ctx.cancel = context.WithCancel(t.parent)
	l.ctx.stopAt.Store(int64(k.stopAt(t)))
	k.nextCheck = shorter(k.nextCheck, k.stopAt(t))
	k.working++
	t.use, t.lock = useWorking, l
	close(t.decided)
	return true
}

// stopAt returns when the work of a ticket must begin to stop.
func (k *locker) stopAt(t *ticket) time.Duration { return t.deadline - k.ttl/4 }

// extend moves the deadline of a proven ticket. A proof that comes too late revives no work.
func (k *locker) extend(t *ticket, deadline, now time.Duration) {
	if deadline <= t.deadline {
		return
	}
	t.deadline = deadline
	if t.use == useWorking && !t.lock.ctx.isLost(now) {
		t.lock.ctx.stopAt.Store(int64(k.stopAt(t)))
	}
}

// interrupt cancels the work of a ticket, or ends its wait with an error.
func (k *locker) interrupt(t *ticket, err error) {
	if t.use == useWorking {
		t.lock.ctx.lose()
	}
	k.refuse(t, err)
}

// refuse ends the wait for a ticket, unless it has ended.
func (k *locker) refuse(t *ticket, err error) {
	if t.use != useAwaited {
		return
	}
	t.refusal = err
	close(t.decided)
	k.discard(t)
}

// discard releases a ticket if the cluster may have it.
func (k *locker) discard(t *ticket) {
	t.use = useUnwanted
	switch {
	case t.sending: // the sender calls discard again
	case t.mayExist:
		k.releases = append(k.releases, t)
		k.startSender()
	default:
		k.forget(t, nil)
	}
}

// forget removes a ticket, with err as the result of its release.
func (k *locker) forget(t *ticket, err error) {
	if t.use == useEnded {
		return
	}
	t.use, t.releaseErr = useEnded, err
	if k.tickets[t.ProcessID] == t {
		delete(k.tickets, t.ProcessID)
	}
	if t.released != nil {
		close(t.released)
	}
}
