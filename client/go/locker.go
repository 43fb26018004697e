package callsign

import (
	"context"
	"errors"
	"sync"
	"time"
)

const (
	sendersMax = 4 // requests of one locker in flight; further items wait and travel together
	// clockPollInterval is the longest time between two readings of leaseClock. Timers stop while
	// the machine is suspended, and the lease does not.
	clockPollInterval = time.Second
)

// locker keeps one lease and its tickets, for a session or a call of Lead. It follows
// docs/internals/clients.md. The next lease gets another locker, so a late response cannot affect it.
//
// The owner calls begin, keepLease and close. Acquires and releases run concurrently with the
// heartbeats, so that neither delays the other. The number of goroutines and timers does not depend
// on the number of tickets.
type locker struct {
	c       *Client
	leaseID // begin sets the incarnation
	health  *health
	ctx     context.Context // ends with the lease, or with stop
	cancel  context.CancelFunc

	clockOnce   sync.Once
	poller      poller
	pollNow     chan struct{} // starts the polls, or ends their rest
	senderEnded chan struct{}

	mu sync.Mutex
	tickets
	renewal          renewal         // the last one; empty before begin
	ended            error           // why no further lock is granted; set with the end of ctx
	clientAtEnd      context.Context // set with ended; the next Close of the client cancels it
	leaveSurveyor    func()          // nil before begin
	ending           ending          // of Lead, whose locker has only one name; nil for a session
	isClosed         bool
	senders          int
	isSenderStarting bool // a sender has not yet taken its first batch
	isPaused         bool // batches wait for a proof
	isPolling        bool // polls have begun, and do not rest
}

func (c *Client) newLocker(nodeID uint64, ttl time.Duration, h *health, history *historyTracker) *locker {
	k := &locker{c: c, nodeID: nodeID, ttl: ttl, health: h, tickets: newTickets(history)}
	k.pollNow, k.senderEnded = make(chan struct{}, 1), make(chan struct{}, 1)
	k.ctx, k.cancel = context.WithCancel(context.Background())
	return k
}

// update calls change with the mutex held, and then starts a sender if one is needed.
func (k *locker) update(change func()) {
	k.mu.Lock()
	defer k.mu.Unlock()
	change()
	k.startSender()
}

// begin takes the response to the request for the lease. Until then, tickets wait in the outbox.
func (k *locker) begin(incarnation uint64, r renewal) {
	k.update(func() {
		k.incarnation, k.renewal = incarnation, r
		k.history.note(r.revision)
		if k.ended == nil {
			k.leaveSurveyor = k.c.t.surveyor.attend(func() { k.update(k.noticeMove) })
		}
	})
}

// lock makes one ticket, and waits until the work may begin. Its context derives from parent.
func (k *locker) lock(ctx, parent context.Context, name string, try bool) (*Lock, error) {
	err := ctx.Err()
	if err != nil {
		return nil, err
	}
	t := &ticket{EnvID: k.c.env, Name: name, try: try, decided: make(chan struct{})}
	k.update(func() {
		err = k.ended
		if err == nil {
			t.work, t.proof = newLockContext(parent), k.renewal
			k.add(t)
		}
	})
	if err != nil {
		return nil, err
	}
	select {
	case <-t.decided:
	case <-ctx.Done():
		k.update(func() { k.refuse(t, ctx.Err()) })
	}
	if t.refusal != nil {
		return nil, t.refusal
	}
	return &Lock{c: k.c, name: name, token: t.work.token, era: t.work.era, locker: k, ticket: t}, nil
}

func (k *locker) setEnding(e ending) {
	k.update(func() { k.ending = e })
}

// endWork begins the release of a lock. It reports whether that was the last work of a closed locker.
func (k *locker) endWork(t *ticket) (wasLast bool) {
	t.work.cancel(context.Canceled)
	k.update(func() {
		if t.use == useWorking {
			k.working--
			k.discard(t)
			wasLast = k.isClosed && k.working == 0
		}
	})
	return wasLast
}

// awaitRelease waits until the cluster has ended an unwanted ticket.
func (k *locker) awaitRelease(ctx context.Context, t *ticket) error {
	select {
	case <-t.released:
		return t.releaseErr
	case <-ctx.Done():
		return releaseUndecided(ctx.Err(), k.health.problem())
	}
}

// end cancels all work with cause, and ends all waits with err. Releases continue. The caller holds
// the mutex.
func (k *locker) end(cause, err error) {
	if k.ended != nil {
		return
	}
	k.ended = err
	k.clientAtEnd = k.c.t.background.context()
	k.cancel()
	if k.leaveSurveyor != nil {
		k.leaveSurveyor()
	}
	for _, t := range k.byID {
		k.interrupt(t, cause, err)
	}
}

func (k *locker) stop() {
	k.update(func() { k.end(lossError{ErrSessionEnded}, ErrSessionEnded) })
}

// close ends all waits and cancels all work. It revokes the lease unless that would release a lock
// whose work may still run. Call it again after the last work has ended.
func (k *locker) close(ctx context.Context) (err error) {
	k.stop()
	k.mu.Lock()
	k.isClosed = true
	hasBegun, hadTickets := k.hasBegun(), k.hadTickets()
	isIdle := k.working == 0 && len(k.withUse(useForeign)) == 0
	unwanted, ending := k.withUse(useUnwanted), k.ending
	k.mu.Unlock()
	if !hasBegun {
		return nil
	}
	if isIdle {
		err = k.c.removeNode(ctx, k.nodeID, k.incarnation, ending)
	}
	if undecided(err) && hadTickets {
		// A new leader of the cluster restarts the lease, and the next holder would wait for it.
		k.c.removeNodeLater(k.nodeID, k.incarnation, ending)
	}
	if err != nil && !leaseEnded(err) {
		return err
	}
	for _, t := range unwanted {
		_ = k.awaitRelease(ctx, t) // it continues in the background
	}
	return nil
}

func (k *locker) hasBegun() bool { return k.renewal.ttl != 0 }

// noteFailure draws the consequences of a failed request about the lease. Calls of Lock wait through
// an outage, but not for an operator, for example to replace the token.
func (k *locker) noteFailure(err error) {
	k.update(func() {
		if leaseEnded(err) {
			k.end(ErrLeaseEnded, err)
		} else if permanent(err) {
			for _, t := range k.byID {
				k.refuse(t, err)
			}
		}
	})
}

// keepLease sends heartbeats until the lease or ctx ends, and returns the reason. It continues during
// an outage, because only the cluster knows whether the lease has ended.
func (k *locker) keepLease(ctx context.Context, onRenewal func(renewal)) error {
	stop := context.AfterFunc(ctx, k.stop)
	defer stop()
	k.awaitHeartbeat()
	for failures := 0; k.ctx.Err() == nil; {
		retryAt := leaseClock() + min(backoff(failures), k.renewal.interval())
		err := k.renew(onRenewal)
		if err == nil {
			failures = 0
			k.awaitHeartbeat()
			continue
		}
		failures++
		k.noteFailure(err)
		sleepOrWake(k.ctx, retryAt-leaseClock(), k.beatNow)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.ended
}

// renew extends the lease, and proves the tickets.
func (k *locker) renew(onRenewal func(renewal)) error {
	isProven, err := k.beat(onRenewal)
	if err != nil {
		return err
	}
	if !isProven {
		err = k.audit(onRenewal)
	}
	if !leaseEnded(err) {
		k.health.note(k.ctx, dutyProof, err)
	}
	return err
}

// beat sends one heartbeat, which proves the tickets if its summary matches the record.
func (k *locker) beat(onRenewal func(renewal)) (isProven bool, _ error) {
	var expected lockSummary
	k.update(func() { expected = k.expect() })
	l := laneLease
	if k.poller.isWanted {
		l = laneSession
	}
	r, summary, err := k.c.heartbeat(k.ctx, k.leaseID, l, k.renewal)
	if err != nil {
		if !leaseEnded(err) { // the owner reports that
			k.health.note(k.ctx, dutyLease, err)
		}
		return false, err
	}
	onRenewal(r)
	k.health.set(dutyLease, nil)
	isProven = summary == expected && summary.Lost == 0
	k.update(func() {
		k.renewal = r
		if k.history.note(r.revision) {
			k.cursor = 0 // it may be a position of the former cluster
		}
		if k.senders == 0 && !k.isPaused {
			k.health.set(dutyLocks, nil)
		}
		if isProven {
			k.proveExpected(r)
		}
	})
	return isProven, nil
}

// watchClock is the one timer for all locks.
func (k *locker) watchClock() {
	for pause := time.Duration(0); sleepOrWake(k.ctx, min(pause, clockPollInterval), k.stopSooner); {
		k.mu.Lock()
		k.noticeJump()
		pause = k.stopUnproven(leaseClock())
		k.mu.Unlock()
	}
}

// startSender starts a sender if there is something to send. The caller holds the mutex.
func (k *locker) startSender() {
	if len(k.outbox) > 0 && k.hasBegun() && !k.isPaused && !k.isSenderStarting && k.senders < sendersMax {
		k.senders++
		k.isSenderStarting = true
		client := k.clientAtEnd
		if client == nil {
			client = k.c.t.background.context()
		}
		go k.runSender(client)
	}
}

// runSender sends batches until the outbox is empty. After the end of the locker, it retries them
// only until the client is closed.
func (k *locker) runSender(client context.Context) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.isSenderStarting = false
	failures := 0
	for !k.isPaused {
		b := k.takeBatch()
		if b.size() == 0 {
			break
		}
		if len(b.releases) > 0 {
			b.ending = k.ending
		}
		proof := k.renewal
		k.startSender()
		k.mu.Unlock()
		k.clockOnce.Do(func() { go k.watchClock() })
		err := k.send(&b)
		k.mu.Lock()
		if !k.isPolling && !permanent(err) { // polls would be refused too
			k.isPolling = true
			notify(k.pollNow)
		}
		givesUp := k.ended != nil && client.Err() != nil
		k.settleReleases(b, err, givesUp)
		k.settleAcquires(b, err, proof)
		if !undecided(err) || givesUp {
			k.health.set(dutyLocks, nil) // the calls get a refusal
			failures = 0
			continue
		}
		k.health.note(k.ctx, dutyLocks, err)
		k.mu.Unlock()
		time.Sleep(backoff(failures))
		k.mu.Lock()
		failures++
	}
	k.senders--
	notify(k.senderEnded)
}

// settleReleases applies the outcome of a batch. If a refused release leaves a ticket in the
// cluster, the next heartbeat finds it.
func (k *locker) settleReleases(b lockBatch, err error, givesUp bool) {
	for _, t := range b.releases {
		t.isPending = false
		switch {
		case undecided(err) && givesUp:
			k.forget(t, releaseUndecided(errors.Unwrap(err), err))
		case undecided(err), err == nil && t.needsRelease:
			t.needsRelease = true
			k.enqueue(t)
		default:
			k.forget(t, err)
		}
	}
}

// settleAcquires applies the outcome of a batch. An undecided acquire is sent again with the same
// id, so it keeps its place.
func (k *locker) settleAcquires(b lockBatch, batchErr error, proof renewal) {
	for i, t := range b.acquires {
		t.isPending = false
		t.needsRelease = t.needsRelease || b.isUncertain
		err := batchErr
		if err == nil {
			err = b.results[i].refusal(t.Name)
		}
		switch {
		case err == nil:
			k.learn(t, ticketStates[b.results[i].State], b.results[i].Token, proof)
		case leaseEnded(err):
			k.end(ErrLeaseEnded, err)
		case undecided(err) && !t.try:
			k.enqueue(t)
		default:
			k.refuse(t, err)
		}
		if t.use == useUnwanted {
			k.enqueue(t)
		}
	}
}
