package callsign

// This file has the election for clusters without locks, that is, with a replica of release 0.3.0
// or older. Only Lead refers to it, with newFallback.

import (
	"context"
	"errors"
	"net/http"
	"sync"
	"time"
)

const (
	beginPollInterval = 50 * time.Millisecond // between checks whether the work can begin
	// rivalsPruneAt is the number of rivals from which ended ones are forgotten during the wait.
	rivalsPruneAt = 16
)

// fallback is a candidate that builds exclusion from leases, puts and reads.
//
// Each node holds the name at most once. If it may have held it without leading, it is removed, and
// the candidate takes another one. So other candidates can wait for the end of a holder's lease,
// and each leadership has a new token.
type fallback struct {
	*candidate
	rivals rivals
}

func newFallback(k *candidate) *fallback { return &fallback{candidate: k, rivals: rivals{}} }

var errNodeSpent = errors.New("this node cannot lead")

// tryNode competes with a new node, and reports whether work was called.
func (k *fallback) tryNode(ctx context.Context, work leaderWork) (worked bool, err error) {
	id := randomID()
	first, err := k.takeLease(ctx, id)
	if err != nil {
		return false, err
	}
	k.history.note(first.revision)

	// Heartbeats continue until work has returned, even after ctx has ended: successors wait for
	// the end of the lease.
	l := newLeadership(ctx, k, id, first)
	leave := k.c.t.surveyor.attend(func() { l.lose(ErrNoProof) })
	defer leave()
	if l.era.isOver.Load() {
		l.lose(ErrNoProof)
	}
	heartbeats := spawn(context.Background(), l.keepLease)
	limit := shorter(withdrawMax, k.c.t.timeout)
	defer func() {
		l.cancel(context.Canceled)
		heartbeats.stop()
		ctx, cancel := context.WithTimeout(context.Background(), limit)
		defer cancel()
		if err := k.c.removeNode(ctx, id, 0, nil); undecided(err) {
			k.c.removeNodeLater(id, 0, nil)
		}
	}()

	entry, err := k.compete(hiddenDeadline{l.Context}, id)
	if err != nil {
		return false, err
	}
	mark, err := k.awaitBegin(l, entry)
	if err != nil {
		return false, err
	}
	limit = k.c.t.timeout
	return l.run(entry, mark, work)
}

// compete registers the name as soon as it is free.
func (k *fallback) compete(ctx context.Context, id uint64) (Entry, error) {
	op := PutOp(k.name, id, randomID(), IfAbsent())
	failures := 0
	for {
		entry, a, err := k.c.apply(ctx, op)
		holder := refusal(err).Current
		if holder != nil || refusal(err).Code == "name_claimed" {
			k.health.set(dutyNames, nil)
		} else {
			k.health.note(ctx, dutyNames, err)
		}
		revision, _ := a.revision()
		historyChanged := k.history.note(revision)
		isOwnEntry := holder != nil && holder.NodeID == id
		if historyChanged || isOwnEntry {
			return Entry{}, errNodeSpent
		}
		if err == nil || errors.Is(err, ErrUnknown) || permanent(err) || leaseEnded(err) {
			return entry, err
		}
		if holder != nil && k.awaitFree(ctx, *holder) {
			failures = 0
			continue
		}
		if !sleep(ctx, backoff(failures)) {
			return Entry{}, ctx.Err()
		}
		failures++
	}
}

// awaitFree notes each holder of the name until it is free. It returns false if it cannot be read.
func (k *fallback) awaitFree(ctx context.Context, holder Entry) bool {
	for {
		var next Entry
		changed := intoEntry(&next, k.name)
		mark := k.rivals.note(ctx, k.c, holder.NodeID)
		r := &request{
			method: http.MethodGet, path: "/api/registry", hold: shorter(k.ttl/3, holdMax), lane: laneStream,
			query:  k.c.query("name", k.name, "after", decimal(holder.Revision)),
			header: map[string]string{"Callsign-Mark": mark},
			accept: func(a *attempt) bool { return (a.status == http.StatusNotModified && a.fromReplica()) || changed(a) },
		}
		a, err := k.c.t.do(ctx, r)
		for err == nil && a.status == http.StatusNotModified {
			a, err = k.c.t.do(ctx, r)
		}
		if err != nil {
			return errors.Is(err, ErrNotFound)
		}
		holder = next
	}
}

// awaitBegin waits until the name is confirmed, no earlier holder works, and half of the lease is
// left, which it may not be after an outage. It returns the history mark of the confirmation.
func (k *fallback) awaitBegin(l *leadership, entry Entry) (mark string, err error) {
	ctx, won := hiddenDeadline{l.Context}, leaseClock()
	l.setEntry(entry) // heartbeats that miss the entry were sent before the confirmation below
	confirmed := false
	for {
		if !confirmed {
			mark, err = l.confirm(ctx, entry)
			confirmed = err == nil
			if permanent(err) {
				k.health.set(dutyNames, err)
				return "", err
			}
		}
		if l.left() <= 0 {
			return "", errNodeSpent
		}
		if confirmed {
			err = k.rivals.forgetEnded(ctx, k.c, leaseClock()-won)
		}
		k.health.note(ctx, dutyNames, err)
		othersHaveEnded := len(k.rivals) == 0 && !k.history.isQuiet(leaseClock())
		if confirmed && othersHaveEnded && l.left() >= l.lastProof().ttl/2 {
			return mark, nil
		}
		if !sleep(l.Context, beginPollInterval) {
			return "", errNodeSpent
		}
	}
}

// leadership is one node of a candidate, and the context of its work.
//
// It lasts until one TTL after a heartbeat was sent, if that succeeded and a linearizable read then
// showed that the node still has the name. So it ends before its lease does, and at most one TTL
// after the name was taken away. Once lost, it stays lost.
type leadership struct {
	*lockContext
	k      *fallback
	nodeID uint64

	mu    sync.Mutex
	entry Entry // empty until the name is won
	proof renewal
}

func newLeadership(ctx context.Context, k *fallback, nodeID uint64, first renewal) *leadership {
	l := &leadership{lockContext: newLockContext(ctx), k: k, nodeID: nodeID}
	l.era = first.era
	l.setProof(first)
	return l
}

func (l *leadership) setProof(r renewal) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.proof = r
	l.stopAt.Store(int64(r.stopAt()))
}

func (l *leadership) lastProof() renewal {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.proof
}

func (l *leadership) left() time.Duration {
	if l.lost.Load() {
		return 0
	}
	return l.lastProof().end() - leaseClock()
}

func (l *leadership) setEntry(e Entry) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.entry = e
}

// confirm reads the name, and ends the leadership unless it has the given entry. It returns an
// error if that is not known.
func (l *leadership) confirm(ctx context.Context, want Entry) (mark string, err error) {
	e, a, err := l.k.c.get(ctx, laneLease, want.Name)
	if err != nil && !errors.Is(err, ErrNotFound) {
		return "", err
	}
	if e != want {
		l.lose(ErrNameRemoved)
	}
	return a.mark(), nil
}

func (l *leadership) keepLease(ctx context.Context) {
	period := l.lastProof().interval()
	for pause := l.left() - 5*period; sleep(ctx, pause); {
		sent := leaseClock()
		last := renewal{sent: leaseClock() - period, ttl: l.k.ttl}
		r, _, err := l.k.c.heartbeat(ctx, leaseID{nodeID: l.nodeID, ttl: l.k.ttl}, laneLease, last)
		if leaseEnded(err) {
			l.lose(ErrLeaseEnded)
			l.k.health.set(dutyLease, err)
			return
		}
		if err == nil {
			period = r.interval()
			err = l.extend(ctx, r)
		}
		l.k.health.note(ctx, dutyLease, err)
		pause = period
		if err != nil {
			pause = shorter(period, backoff(3))
		}
		pause -= leaseClock() - sent
	}
}

// extend counts a successful heartbeat, unless the name cannot be confirmed.
func (l *leadership) extend(ctx context.Context, r renewal) error {
	l.mu.Lock()
	entry, lost := l.entry, l.lost.Load()
	l.mu.Unlock()
	if entry.Revision != 0 && !lost {
		ctx, cancel := context.WithTimeout(ctx, shorter(r.ttl/3, l.k.c.t.timeout))
		defer cancel()
		if _, err := l.confirm(ctx, entry); err != nil {
			return err
		}
		if l.left() <= 0 {
			l.lose(ErrNoProof)
		}
	}
	l.setProof(r)
	return nil
}

// run calls work, unless the leadership has already ended. The watch only shortens the time until
// a loss is noticed; the guarantee does not depend on it.
func (l *leadership) run(entry Entry, mark string, work leaderWork) (worked bool, err error) {
	w := l.k.c.newWatcher(l.k.c.query("name", entry.Name), func(e NodeEvent) {
		if e.Kind == EventPut || e.Kind == EventRemove {
			l.lose(ErrNameRemoved)
		}
	})
	w.names.put(holding{Entry: entry})
	w.resumable, w.revision, w.mark = true, entry.Revision, mark
	watch := spawn(l.Context, func(ctx context.Context) { _ = w.run(ctx) })
	defer watch.stop()
	clock := spawn(l.Context, func(ctx context.Context) {
		for l.Err() == nil { // cancels the work when its time is over
			left := l.lastProof().stopAt() - leaseClock()
			if !sleep(ctx, shorter(left, clockPollInterval/2)) { // the TTL may shrink to a second
				return
			}
		}
	})
	defer clock.stop()

	if l.Err() != nil {
		return false, errNodeSpent
	}
	l.token = entry.Revision
	err = work(l.lockContext)
	return true, leadResult(err, l.isLost(leaseClock()))
}

// rivals maps the nodes that a candidate saw holding the name to their TTL, or 0 if none is known.
//
// A holder whose name was removed or replaced does not know that at first. So the winner waits for
// each rival until its node is down. If the node is not that of a leader and may live on, or the
// cluster has forgotten it, the winner waits for one TTL instead.
type rivals map[uint64]time.Duration

// note adds a holder, and returns the history mark of the response about its node.
func (r rivals) note(ctx context.Context, c *Client, id uint64) string {
	if _, known := r[id]; !known {
		if len(r) >= rivalsPruneAt {
			_ = r.forgetEnded(ctx, c, 0) // a rival that cannot be read stays
		}
		r[id] = 0
	}
	mark, _ := r.check(ctx, c, id, 0)
	return mark
}

// forgetEnded removes the rivals that have stopped working. gone is how long all of them have been
// without the name. It returns an error if a rival could not be read.
func (r rivals) forgetEnded(ctx context.Context, c *Client, gone time.Duration) (failure error) {
	for id := range r {
		if _, err := r.check(ctx, c, id, gone); err != nil {
			failure = err
		}
	}
	return failure
}

// check reads the node of a rival, and forgets the rival if it has ended.
func (r rivals) check(ctx context.Context, c *Client, id uint64, gone time.Duration) (mark string, err error) {
	node, a, err := c.getNode(ctx, id, "")
	if err != nil {
		return "", err
	}
	leads := false
	if node.State == "up" {
		r[id] = time.Duration(node.TTLMillis) * time.Millisecond
		_, leads = node.Attributes[leadAttribute]
	}
	if node.State == "down" || (!leads && gone >= r[id]) {
		delete(r, id)
	}
	return a.mark(), nil
}
