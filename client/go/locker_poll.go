package callsign

import (
	"context"
	"time"
)

const (
	// alternatingTTLMin is the shortest TTL with room for a poll between two heartbeats.
	alternatingTTLMin = 4 * time.Second
	pollFailuresMax   = 3 // before polls go to the next endpoint
)

// poller learns of grants, losses and late copies of acquires. It only shortens the time until they
// are noticed; the guarantee does not depend on it, and the heartbeats report its problems. It belongs
// to the goroutine of the heartbeats, so that both alternate on one connection.
type poller struct {
	isWanted  bool
	result    chan error // of the running poll; nil without one
	cancel    context.CancelFunc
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
	// Without a poll after each heartbeat, those of a distant session would follow without a pause.
	for mustPoll := true; ; mustPoll = false {
		if p.isWanted && p.result == nil && leaseClock() >= p.retryAt {
			hold := k.renewal.pollHold()
			if hold < time.Second && !mustPoll {
				return
			}
			k.startPoll(longer(hold, time.Second))
		}
		if isDue := k.awaitPoll(); isDue {
			return
		}
	}
}

// awaitPoll waits until another poll may begin, or a heartbeat is due.
func (k *locker) awaitPoll() (isDue bool) {
	p := &k.poller
	due := k.heartbeatDue()
	wakeAt := due
	if p.isWanted && p.result == nil {
		wakeAt = shorter(due, p.retryAt)
	}
	timer := time.NewTimer(wakeAt - leaseClock())
	defer timer.Stop()
	select {
	case <-k.ctx.Done():
		return true
	case <-k.beatNow:
		return true
	case <-k.firstTicket:
	case <-k.firstBatch:
		p.isWanted = true
	case <-timer.C:
		return wakeAt == due
	case err := <-p.result:
		p.result = nil
		if err != nil {
			p.retryAt = leaseClock() + backoff(p.failures)
			p.failures++
			return p.failures == 1 || permanent(err) // the heartbeat finds a replica that works
		}
		p.failures = 0
	}
	return false
}

// heartbeatDue returns the latest time for the next heartbeat. A lease that never had a ticket skips
// every second one.
func (k *locker) heartbeatDue() time.Duration {
	r := k.renewal
	if k.poller.result != nil && r.ttl >= alternatingTTLMin {
		return shorter(k.poller.overdueAt, r.sent+r.ttl/4+r.pollGrace())
	}
	k.mu.Lock()
	defer k.mu.Unlock()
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
	p.overdueAt = leaseClock() + hold + k.renewal.took + k.renewal.pollGrace()
	order := k.c.t.home.order()
	endpoint := order[p.failures/pollFailuresMax%len(order)]
	go func() {
		defer cancel()
		result <- k.poll(ctx, endpoint, hold)
	}()
}

func (k *locker) poll(ctx context.Context, endpoint int, hold time.Duration) error {
	k.mu.Lock()
	after := k.cursor
	k.mu.Unlock()
	var page ticketPage
	r := k.newList(after, &page)
	r.hold = hold
	err := k.c.t.doOnce(ctx, endpoint, r)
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
	return shorter(left.Truncate(time.Second), holdMax)
}

// pollGrace returns how long a heartbeat waits for the connection of a late poll.
func (r renewal) pollGrace() time.Duration {
	return shorter(longer(r.ttl, alternatingTTLMin)/16, 2*time.Second)
}
