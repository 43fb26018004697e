package callsign

import (
	"context"
	"errors"
	"sync"
	"time"
)

// clockLook is the longest time between two readings of leaseClock. Timers stop while the machine
// is suspended, and the lease does not.
const clockLook = 100 * time.Millisecond

// leadership is one node of a candidate, and the context of its work.
//
// It lasts until one TTL after a heartbeat was sent, if that succeeded and a linearizable read then
// showed that the node still has the name. So it ends before its lease does, and at most one TTL
// after the name was taken away. Once lost, it stays lost.
type leadership struct {
	context.Context
	cancel context.CancelFunc
	k      *candidate
	nodeID uint64

	mu    sync.Mutex
	entry Entry         // empty until the name is won
	end   time.Duration // on leaseClock
	lost  bool
}

func newLeadership(ctx context.Context, k *candidate, nodeID uint64, sent time.Duration) *leadership {
	l := &leadership{k: k, nodeID: nodeID, end: sent + k.ttl}
	l.Context, l.cancel = context.WithCancel(ctx)
	return l
}

// Err and Done do not rely on a timer, which fires late after the process was suspended.
func (l *leadership) Err() error {
	l.workLeft()
	return l.Context.Err()
}

func (l *leadership) Done() <-chan struct{} {
	l.workLeft()
	return l.Context.Done()
}

// workLeft returns the time until the work must begin to stop, and cancels it if that is over.
func (l *leadership) workLeft() time.Duration {
	left := l.left() - l.k.ttl/4
	if left <= 0 {
		l.lose()
	}
	return left
}

func (l *leadership) left() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.lost {
		return 0
	}
	return l.end - leaseClock()
}

func (l *leadership) lose() {
	l.mu.Lock()
	l.lost = true
	l.mu.Unlock()
	l.cancel()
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
		l.lose()
	}
	return a.mark(), nil
}

// keepLease sends six heartbeats in the time of a lease, so that an election among the replicas
// does not end the work.
func (l *leadership) keepLease(ctx context.Context) {
	period := l.k.ttl / 6
	for pause := l.left() - 5*period; sleep(ctx, pause); {
		sent := leaseClock()
		_, err := l.k.c.heartbeat(ctx, l.nodeID, 0, 2*period)
		if leaseEnded(err) {
			l.lose()
			l.k.health.set(dutyLease, err)
			return
		}
		if err == nil {
			err = l.extend(ctx, sent)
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
func (l *leadership) extend(ctx context.Context, sent time.Duration) error {
	l.mu.Lock()
	entry, lost := l.entry, l.lost
	l.mu.Unlock()
	if entry.Revision != 0 && !lost {
		ctx, cancel := context.WithTimeout(ctx, shorter(l.k.ttl/3, l.k.c.t.timeout))
		defer cancel()
		if _, err := l.confirm(ctx, entry); err != nil {
			return err
		}
		if l.left() <= 0 {
			l.lose() // the proof is too late
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.end = sent + l.k.ttl
	return nil
}

// run calls work, unless the leadership has already ended. The watch only shortens the time until
// a loss is noticed; the guarantee does not depend on it.
func (l *leadership) run(entry Entry, mark string, work func(context.Context, uint64) error) (worked bool, err error) {
	w := l.k.c.newWatcher(l.k.c.query("name", entry.Name), func(e NodeEvent) {
		if e.Kind == EventPut || e.Kind == EventRemove {
			l.lose()
		}
	})
	w.names.put(holding{Entry: entry})
	w.resumable, w.revision, w.mark = true, entry.Revision, mark
	defer spawn(l.Context, func(ctx context.Context) { _ = w.run(ctx) }).stop()
	defer spawn(l.Context, func(ctx context.Context) {
		for sleep(ctx, shorter(l.workLeft(), clockLook)) {
		}
	}).stop()

	if l.Err() != nil {
		return false, errNodeSpent
	}
	err = work(l, entry.Revision)
	if l.workLeft() <= 0 && (err == nil || errors.Is(err, context.Canceled)) && !errors.Is(err, ErrUnknown) {
		err = ErrLeadershipLost
	}
	return true, err
}
