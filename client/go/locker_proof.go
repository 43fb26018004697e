package callsign

import (
	"context"
	"net/http"
	"net/url"
	"time"
)

const (
	// clockPollInterval is the longest time between two readings of leaseClock. Timers stop while the machine
	// is suspended, and the lease does not.
	clockPollInterval = 100 * time.Millisecond
	holdMax           = 30 * time.Second // the longest wait that replicas accept
	// lockHeartbeats is the number of heartbeats in the time of a lease with locks. With fewer, an
	// election among the replicas could end the work.
	lockHeartbeats = 6
)

// lockTally is what a heartbeat says about the tickets of its node.
type lockTally struct {
	Held    int    `json:"held"`
	Waiting int    `json:"waiting"`
	Lost    int    `json:"lost"`
	Tokens  uint64 `json:"tokens"` // the sum for the held locks, modulo 2^53
}

// listedTicket is a ticket in a response.
type listedTicket struct {
	ticketID
	State string `json:"state"`
	Token uint64 `json:"token"`
}

type ticketPage struct {
	Locks []listedTicket `json:"locks"`
	After *uint64        `json:"after"`
	More  bool           `json:"more"`
}

// historyTracker notices that a cluster was restored or rebuilt. The cluster may then have forgotten
// a holder that is cut off and still works, so no work begins for one TTL.
type historyTracker struct {
	revision   uint64        // of the registry, in the last response
	quietUntil time.Duration // on leaseClock
}

// note records the revision of a response, and reports whether the history has changed.
func (b *historyTracker) note(a attempt, ttl time.Duration) bool {
	revision, ok := a.revision()
	if !ok {
		return false
	}
	changed := revision < b.revision || b.isLeap(revision)
	b.revision = revision
	if changed {
		b.quietUntil = leaseClock() + ttl
	}
	return changed
}

func (b *historyTracker) isLeap(revision uint64) bool {
	return b.revision != 0 && revision >= b.revision+restoreRevisions
}

// leaseRenewed takes the response to a heartbeat or lease request, and the time when it was sent.
func (k *locker) leaseRenewed(incarnation uint64, sent time.Duration, a attempt, tally lockTally) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if incarnation != k.incarnation {
		for _, t := range k.acquires {
			if t.use == useAwaited { // it was added after the former lease had ended
				t.incarnation = incarnation
			}
		}
	}
	k.incarnation, k.leaseEnd = incarnation, sent+k.ttl
	historyChanged := k.history.note(a, k.ttl)
	if historyChanged && k.stopPoll != nil {
		k.endPoll() // its position may be one of the former cluster
		k.startPoll()
	}
	if k.senders == 0 {
		k.health.set(dutyLocks, nil)
	}
	k.startSender()
	if tally != k.tally() {
		notify(k.audits)
		return
	}
	k.health.set(dutyProof, nil)
	now := leaseClock()
	for _, t := range k.tickets {
		if t.isLive() {
			k.extend(t, k.leaseEnd, now)
			k.handOut(t, now)
		}
	}
}

// isLive reports whether the ticket is wanted, and known to wait or hold.
func (t *ticket) isLive() bool {
	isWanted := t.use == useAwaited || t.use == useWorking
	return isWanted && (t.state == ticketWaiting || t.state == ticketHeld)
}

// tally returns what a heartbeat says if it proves all tickets. The caller holds the mutex.
func (k *locker) tally() (sum lockTally) {
	for _, t := range k.tickets {
		if !t.isLive() {
			continue
		}
		if t.state == ticketWaiting {
			sum.Waiting++
			continue
		}
		sum.Held++
		sum.Tokens = (sum.Tokens + t.token) % (1 << 53)
	}
	return sum
}

// leaseLost cancels all work of an incarnation, and ends its waits with err.
func (k *locker) leaseLost(incarnation uint64, err error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.endLease(incarnation, err)
}

// endLease is leaseLost for a caller that holds the mutex.
func (k *locker) endLease(incarnation uint64, err error) {
	if incarnation != k.incarnation || k.leaseEnd == 0 {
		return
	}
	k.leaseEnd = 0
	k.endPoll()
	for _, t := range k.tickets {
		t.state = ticketGone
		k.interrupt(t, err)
	}
}

// follow runs a goroutine that close waits for. The caller holds the mutex.
func (k *locker) follow(ctx context.Context, run func(context.Context)) {
	if k.closed != nil {
		return
	}
	k.followers.Add(1)
	go func() {
		defer k.followers.Done()
		run(ctx)
	}()
}

// watchClock is the one timer for all locks.
func (k *locker) watchClock(ctx context.Context) {
	for {
		pause := k.checkDeadlines()
		if !sleep(ctx, shorter(pause, clockPollInterval)) {
			return
		}
	}
}

// checkDeadlines cancels the work whose time is over, and hands out the locks that a change of
// history has delayed. It returns the time until the next check.
func (k *locker) checkDeadlines() time.Duration {
	k.mu.Lock()
	defer k.mu.Unlock()
	now := leaseClock()
	if now < k.nextCheck {
		return k.nextCheck - now
	}
	k.nextCheck = now + k.ttl
	for _, t := range k.tickets {
		k.handOut(t, now)
		if t.use == useWorking && !t.lock.ctx.isLost(now) {
			k.nextCheck = shorter(k.nextCheck, k.stopAt(t))
		}
	}
	return k.nextCheck - now
}

// startPoll starts the long poll of this lease, unless it runs. The caller holds the mutex.
func (k *locker) startPoll() {
	if k.stopPoll != nil || k.leaseEnd == 0 {
		return
	}
	ctx, cancel := context.WithCancel(k.following)
	k.stopPoll = cancel
	incarnation := k.incarnation
	k.follow(ctx, func(ctx context.Context) { k.poll(ctx, incarnation) })
}

func (k *locker) endPoll() {
	if k.stopPoll != nil {
		k.stopPoll()
		k.stopPoll = nil
	}
}

// poll learns of grants and losses. It only shortens the time until they are noticed; the guarantee
// does not depend on it, and the heartbeats report its problems.
func (k *locker) poll(ctx context.Context, incarnation uint64) {
	var after uint64
	hold := holdMax
	for failures := 0; ctx.Err() == nil; {
		page, err := k.list(ctx, incarnation, after, hold)
		if err != nil {
			sleep(ctx, backoff(failures))
			failures++
			continue
		}
		k.mu.Lock()
		for i := range page.Locks {
			k.learnListed(&page.Locks[i], incarnation)
		}
		k.mu.Unlock()
		after, hold, failures = *page.After, holdMax, 0
		if page.More {
			hold = 0
		}
	}
}

// list returns the tickets that have changed since a position.
func (k *locker) list(ctx context.Context, incarnation, after uint64, hold time.Duration) (*ticketPage, error) {
	page := &ticketPage{}
	r := &request{method: http.MethodGet, path: nodePath(k.nodeID) + "/locks", query: url.Values{}, lane: laneLease}
	r.accept = into(page, func() bool { return page.Locks != nil && page.After != nil })
	if hold > 0 {
		r.hold, r.lane = hold, laneStream
	}
	if incarnation != 0 {
		r.query.Set("incarnation", decimal(incarnation))
	}
	if after != 0 {
		r.query.Set("after", decimal(after))
	}
	_, err := k.c.t.do(ctx, r)
	if leaseEnded(err) {
		k.leaseLost(incarnation, err)
	}
	if leaseEnded(err) || permanent(err) {
		notify(k.beatNow)
	}
	return page, err
}

// learnListed returns the ticket of a list item. It releases one that this locker does not have,
// such as that of a late copy of an acquire. The caller holds the mutex.
func (k *locker) learnListed(listed *listedTicket, incarnation uint64) *ticket {
	t := k.tickets[listed.ProcessID]
	if t == nil || t.ticketID != listed.ticketID {
		k.discard(&ticket{ticketID: listed.ticketID, incarnation: incarnation, mayExist: true})
		return nil
	}
	k.learn(t, ticketStates[listed.State], listed.Token)
	return t
}

// runAudits lists the tickets after heartbeats that did not prove them. A long list delays no
// heartbeat.
func (k *locker) runAudits(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-k.audits:
		}
		err := k.audit(ctx)
		if leaseEnded(err) {
			err = nil // the owner reports that
		}
		k.health.note(ctx, dutyProof, err)
	}
}

// audit proves the tickets that the cluster still has, for the latest heartbeat.
func (k *locker) audit(ctx context.Context) error {
	k.mu.Lock()
	incarnation, deadline := k.incarnation, k.leaseEnd
	for _, t := range k.tickets {
		t.expected = t.state
	}
	k.mu.Unlock()

	for after, more := uint64(0), true; more; {
		page, err := k.list(ctx, incarnation, after, 0)
		if err != nil {
			return err
		}
		k.prove(page.Locks, incarnation, deadline)
		after, more = *page.After, page.More
	}

	k.mu.Lock()
	defer k.mu.Unlock()
	for _, t := range k.tickets {
		if t.expected != ticketUnknown {
			k.learn(t, ticketGone, 0)
		}
	}
	return nil
}

func (k *locker) prove(list []listedTicket, incarnation uint64, deadline time.Duration) {
	k.mu.Lock()
	defer k.mu.Unlock()
	now := leaseClock()
	for i := range list {
		t := k.learnListed(&list[i], incarnation)
		state := ticketStates[list[i].State]
		if t == nil || state == ticketUnknown || state < t.expected {
			continue
		}
		t.expected = ticketUnknown
		if t.isLive() {
			k.extend(t, deadline, now)
			k.handOut(t, now)
		}
	}
}
