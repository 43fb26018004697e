package callsign

import (
	"context"
	"time"
)

const (
	// alternatingTTLMin is the shortest TTL with room for a poll between two heartbeats.
	alternatingTTLMin = 4 * time.Second
	pollFailuresMax   = 3 // before polls go to the next endpoint
	// Only an overdue poll shows a waiter that its replica is frozen. These limits give it the pace of
	// the default TTL, however long its own is.
	waiterHoldMax = 2 * time.Second
	waiterTTLMax  = 10 * time.Second
)

// poller learns of grants, losses and late copies of acquires. It only shortens the time until they
// are noticed; the guarantee does not depend on it, and the heartbeats report its problems. It belongs
// to the goroutine of the heartbeats, so that both alternate on one connection.
type poller struct {
	isWanted  bool
	result    chan error // of the running poll; nil without one
	cancel    context.CancelFunc
	endpoint  *endpoint
	overdueAt time.Duration // on leaseClock
	retryAt   time.Duration
	failures  int
}

// awaitHeartbeat polls until the next heartbeat is due.
func (k *locker) awaitHeartbeat() {
	p := &k.poller
	if p.result != nil && leaseClock() >= p.overdueAt {
		p.cancel()
		p.result = nil
	}
	k.restIfCongested()
	// Without a poll after each heartbeat, those of a distant session would follow without a pause.
	for mustPoll := true; ; mustPoll = false {
		if p.isWanted && p.result == nil && leaseClock() >= p.retryAt {
			hold := k.renewal.pollHold()
			if hold < time.Second && !mustPoll {
				return
			}
			if k.isWaiting() {
				hold = min(hold, waiterHoldMax)
			}
			k.startPoll(max(hold, time.Second))
		}
		if isDue := k.awaitPoll(); isDue {
			return
		}
	}
}

// restIfCongested pauses the polls of a session that only holds locks, which halves its requests.
func (k *locker) restIfCongested() {
	rest := k.c.t.home.congestionLeft()
	k.mu.Lock()
	defer k.mu.Unlock()
	if rest > 0 && k.working > 0 && k.working == len(k.byID) {
		k.isPolling = false
		k.poller.retryAt = leaseClock() + rest
	}
}

// awaitPoll waits until another poll may begin, or a heartbeat is due.
func (k *locker) awaitPoll() (isDue bool) {
	p := &k.poller
	due := k.heartbeatDue()
	wakeAt := due
	if p.isWanted && p.result == nil {
		wakeAt = min(due, p.retryAt)
	}
	timer := time.NewTimer(wakeAt - leaseClock())
	defer timer.Stop()
	select {
	case <-k.ctx.Done():
		return true
	case <-k.beatNow:
		return true
	case <-k.paceChanged:
		if k.isWaiting() { // the running poll may be a long one
			p.overdueAt = min(p.overdueAt, k.pollOverdueAt(waiterHoldMax))
		}
	case <-k.pollNow:
		p.isWanted, p.retryAt = true, 0
	case <-timer.C:
		if p.result != nil && k.renewal.ttl >= alternatingTTLMin && k.c.t.extraPatience() > 0 {
			k.c.t.home.noteTrouble()
			k.c.t.home.pass(p.endpoint) // it has had its time
		}
		return wakeAt == due
	case err := <-p.result:
		p.result = nil
		if err != nil {
			p.retryAt = leaseClock() + backoff(p.failures)
			p.failures++
			if p.failures == 1 && !permanent(err) {
				k.awaitTurn()
			}
			return p.failures == 1 || permanent(err) // the heartbeat finds a replica that works
		}
		p.failures = 0
		if p.endpoint.hasLeft() && p.endpoint != k.c.t.home.order()[0] {
			k.awaitTurn() // all sessions of a removed member learn that at the same time
			return true
		}
	}
	return false
}

// awaitTurn spreads the heartbeats of the sessions whose replica has failed.
func (k *locker) awaitTurn() {
	home := k.c.t.home
	home.noteTrouble()
	spare := max(k.renewal.sent+k.renewal.ttl/2-leaseClock(), 0)
	if k.c.t.mayBeBalanced() {
		spare /= 2
	}
	sleepOrWake(k.ctx, between(0, min(home.spread(), spare)), k.beatNow)
}

// heartbeatDue returns the latest time for the next heartbeat. A lease that never had a ticket skips
// every second one.
func (k *locker) heartbeatDue() time.Duration {
	r := k.renewal
	if k.poller.result != nil && r.ttl >= alternatingTTLMin {
		return min(k.poller.overdueAt, r.sent+r.ttl/4+k.pollGrace())
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.poller.isWanted && !k.isPolling {
		return r.sent + r.ttl/4
	}
	if k.hadTickets() {
		return r.sent + r.interval()
	}
	return r.sent + 2*r.interval()
}

func (k *locker) startPoll(hold time.Duration) {
	p := &k.poller
	ctx, cancel := context.WithCancel(k.ctx)
	result := make(chan error, 1)
	p.result, p.cancel = result, cancel
	p.overdueAt = k.pollOverdueAt(hold)
	order := k.c.t.home.order()
	_, others := partition(order[1:], (*endpoint).isDoubtful)
	order = append(order[:1], others...)
	e := order[p.failures/pollFailuresMax%len(order)]
	p.endpoint = e
	go func() {
		defer cancel()
		result <- k.poll(ctx, e, hold)
	}()
}

func (k *locker) poll(ctx context.Context, e *endpoint, hold time.Duration) error {
	k.mu.Lock()
	after := k.cursor
	k.mu.Unlock()
	var page ticketPage
	r := k.newList(after, &page)
	r.hold = hold
	dueAt := leaseClock() + hold
	err := k.c.t.doOnce(ctx, e, r)
	k.c.t.home.noteDelay(leaseClock() - dueAt)
	if leaseEnded(err) {
		k.noteFailure(err)
	}
	if err != nil {
		return err
	}
	k.update(func() {
		for _, item := range page.Locks {
			k.learnListed(item)
		}
		if k.cursor == after {
			k.cursor = *page.After
		}
	})
	return nil
}

// pollHold returns the whole seconds for which a poll may wait before the next heartbeat.
func (r renewal) pollHold() time.Duration {
	if r.ttl < alternatingTTLMin {
		return time.Second // on a second connection
	}
	const tolerance = 100 * time.Millisecond // so that a short round trip does not cost a second
	left := r.sent + r.ttl/4 + tolerance - r.took - leaseClock()
	return min(left.Truncate(time.Second), holdMax)
}

func (k *locker) isWaiting() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.waiting > 0
}

func (k *locker) pollOverdueAt(hold time.Duration) time.Duration {
	return leaseClock() + hold + k.renewal.took + k.pollGrace()
}

// pollGrace returns how long a heartbeat waits for the connection of a late poll.
func (k *locker) pollGrace() time.Duration {
	ttl := max(k.renewal.ttl, alternatingTTLMin)
	if k.isWaiting() {
		ttl = min(ttl, waiterTTLMax)
	}
	return min(ttl/16, 2*time.Second) + min(k.c.t.extraPatience(), ttl/10)
}
