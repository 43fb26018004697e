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
	clockPollInterval = 100 * time.Millisecond
)

// locker keeps one lease and its tickets, for a session or a call of Lead. It follows
// docs/internals/clients.md. The next lease gets another locker, so a late response cannot affect it.
//
// The owner calls begin, keepLease and close. Acquires and releases run concurrently with the
// heartbeats, so that neither delays the other. The number of goroutines and timers does not depend
// on the number of tickets.
type locker struct {
	c           *Client
	nodeID      uint64
	incarnation uint64        // set by begin
	ttl         time.Duration // as requested
	health      *health
	ctx         context.Context // ends with the lease, or with stop
	cancel      context.CancelFunc

	clockOnce, pollOnce sync.Once

	mu sync.Mutex
	tickets
	renewal          renewal // the last one; empty before begin
	ended            error   // why no further lock is granted; set with the end of ctx
	isClosed         bool
	senders          int
	isSenderStarting bool // a sender has not yet taken its first batch
}

func (c *Client) newLocker(nodeID uint64, ttl time.Duration, h *health, history *historyTracker) *locker {
	k := &locker{c: c, nodeID: nodeID, ttl: ttl, health: h, tickets: newTickets(history)}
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
	})
}

// lock makes one ticket, and waits until the work may begin. Its context derives from parent.
func (k *locker) lock(ctx, parent context.Context, name string, try bool) (*Lock, error) {
	err := ctx.Err()
	if err != nil {
		return nil, err
	}
	t := &ticket{ticketID: ticketID{EnvID: k.c.env, Name: name}, try: try, decided: make(chan struct{})}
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
	return &Lock{locker: k, ticket: t}, nil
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
	k.cancel()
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
	unwanted := k.withUse(useUnwanted)
	k.mu.Unlock()
	if !hasBegun {
		return nil
	}
	if isIdle {
		err = k.c.removeNode(ctx, k.nodeID, k.incarnation)
	}
	if undecided(err) && hadTickets {
		// A new leader of the cluster restarts the lease, and the next holder would wait for it.
		k.c.removeNodeLater(k.nodeID, k.incarnation)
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
	stop := afterDone(ctx, k.stop)
	defer stop()
	k.awaitHeartbeat()
	for failures := 0; k.ctx.Err() == nil; {
		retryAt := leaseClock() + shorter(backoff(failures), k.renewal.interval())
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

// awaitHeartbeat waits until the next heartbeat is due. A lease that never had a ticket skips every
// second one.
func (k *locker) awaitHeartbeat() {
	due := k.renewal.sent + k.renewal.interval()
	timer := time.NewTimer(due - leaseClock())
	defer timer.Stop()
	select {
	case <-k.beatNow:
		return
	case <-k.ctx.Done():
	case <-timer.C:
	}
	k.mu.Lock()
	skips := !k.hadTickets()
	k.mu.Unlock()
	if skips {
		sleepOrWake(k.ctx, due+k.renewal.interval()-leaseClock(), k.beatNow)
	}
}

// renew sends one heartbeat, and proves the tickets with it.
func (k *locker) renew(onRenewal func(renewal)) error {
	var expected lockSummary
	k.update(func() { expected = k.expect() })
	r, summary, err := k.c.heartbeat(k.ctx, k.nodeID, k.incarnation, k.ttl, k.renewal.ttl/3)
	if err != nil {
		if !leaseEnded(err) { // the owner reports that
			k.health.note(k.ctx, dutyLease, err)
		}
		return err
	}
	onRenewal(r)
	k.health.set(dutyLease, nil)
	isProven := summary == expected && summary.Lost == 0
	k.update(func() {
		k.renewal = r
		k.history.note(r.revision)
		if k.senders == 0 {
			k.health.set(dutyLocks, nil)
		}
		if isProven {
			k.proveExpected(r)
		}
	})
	if !isProven {
		err = k.audit(r)
	}
	if !leaseEnded(err) {
		k.health.note(k.ctx, dutyProof, err)
	}
	return err
}

// audit lists all tickets, and proves those that the cluster still has. It leaves enough of the
// lease for the next heartbeat.
func (k *locker) audit(r renewal) error {
	for after, more := uint64(0), true; more; {
		limit := shorter(r.ttl/3, r.end()-r.ttl/3-leaseClock())
		page, err := k.list(after, 0, shorter(limit, k.c.t.timeout))
		if err != nil {
			return err
		}
		k.update(func() { k.proveListed(page.Locks, r) })
		after, more = *page.After, page.More
	}
	k.update(k.loseUnlisted)
	return nil
}

// poll learns of grants, losses and late copies of acquires. It only shortens the time until they are
// noticed; the guarantee does not depend on it, and the heartbeats report its problems.
func (k *locker) poll() {
	var after uint64
	var more bool
	var quietUntil time.Duration
	for failures := 0; ; {
		k.mu.Lock()
		if k.ended != nil { // the history now belongs to the next locker
			k.mu.Unlock()
			return
		}
		if quietUntil != k.history.quietUntil {
			after, quietUntil = 0, k.history.quietUntil // the position may be one of the former cluster
		}
		hold := pollHold(k.renewal.interval())
		k.mu.Unlock()
		if more {
			hold = 0
		}
		page, err := k.list(after, hold, hold+pollOverdue)
		if err != nil {
			if permanent(err) {
				notify(k.beatNow)
			}
			if leaseEnded(err) {
				k.noteFailure(err)
			}
			sleep(k.ctx, backoff(failures))
			failures++
			continue
		}
		k.update(func() {
			for _, item := range page.Locks {
				k.learnListed(item)
			}
		})
		after, more, failures = *page.After, page.More, 0
	}
}

// watchClock is the one timer for all locks.
func (k *locker) watchClock() {
	for pause := time.Duration(0); sleep(k.ctx, shorter(pause, clockPollInterval)); {
		k.mu.Lock()
		pause = k.stopUnproven(leaseClock())
		k.mu.Unlock()
	}
}

// startSender starts a sender if there is something to send. The caller holds the mutex.
func (k *locker) startSender() {
	if len(k.outbox) > 0 && k.hasBegun() && !k.isSenderStarting && k.senders < sendersMax {
		k.senders++
		k.isSenderStarting = true
		go k.runSender(k.c.t.background.context())
	}
}

// runSender sends batches until the outbox is empty. After the end of the locker, it retries them
// only until the client is closed, or for removeLaterMax.
func (k *locker) runSender(client context.Context) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.isSenderStarting = false
	failures := 0
	for b := k.takeBatch(); b.size() > 0; b = k.takeBatch() {
		proof := k.renewal
		k.startSender()
		k.mu.Unlock()
		k.clockOnce.Do(func() { go k.watchClock() })
		err := k.send(&b)
		if !permanent(err) { // a cluster without locks gets no polls
			k.pollOnce.Do(func() { go k.poll() })
		}
		k.mu.Lock()
		givesUp := k.ended != nil && (client.Err() != nil || leaseClock() > proof.sent+removeLaterMax)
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
