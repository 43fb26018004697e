package callsign

import (
	"context"
	"time"
)

// audit proves the tickets after a heartbeat whose summary differs from the record. It tries the
// cheapest way first.
func (k *locker) audit(onRenewal func(renewal)) error {
	page, isProven, err := k.proveChanges(k.renewal)
	if err != nil || isProven {
		return err
	}

	// Batches in flight may explain the difference. If a list would be long, another heartbeat is the
	// quicker way to find out.
	k.pauseSenders()
	defer k.resumeSenders()
	if page.More {
		isProven, err = k.beat(onRenewal)
		if err != nil || isProven {
			return err
		}
	}
	const comparisonsMax = 2
	for comparisons := 0; comparisons < comparisonsMax; {
		if comparisons > 0 && !page.More {
			k.resumeSenders()
			sleep(k.ctx, backoff(0)) // for the releases that the lists have caused
			k.pauseSenders()
		}
		page, isProven, err = k.proveChanges(k.renewal)
		if err != nil || isProven {
			return err
		}
		if !page.More {
			comparisons++
		}
	}
	k.resumeSenders()
	return k.proveAll(k.renewal)
}

func (k *locker) resumeSenders() {
	k.update(func() { k.isPaused = false })
}

// pauseSenders holds further batches back, and waits for those in flight.
func (k *locker) pauseSenders() {
	limit := min(k.renewal.ttl/10, time.Second)
	ctx, cancel := context.WithTimeout(k.ctx, limit)
	defer cancel()
	k.mu.Lock()
	defer k.mu.Unlock()
	k.isPaused = true
	for k.senders > 0 && ctx.Err() == nil {
		k.mu.Unlock()
		sleepOrWake(ctx, limit, k.senderEnded)
		k.mu.Lock()
	}
}

// proveChanges applies one page of changes. After the last page, the record has every ticket that
// the cluster has, so an equal summary shows that the cluster lacks none. That does not hold if the
// record has forgotten a ticket meanwhile, which the summary may still count.
func (k *locker) proveChanges(r renewal) (page *ticketPage, isProven bool, err error) {
	k.mu.Lock()
	after, forgotten := k.cursor, k.forgotten
	k.mu.Unlock()
	page, err = k.list(after, r)
	if err != nil {
		return nil, false, err
	}
	k.update(func() {
		k.proveListed(page.Locks, r)
		k.cursor = *page.After
		if page.More || k.forgotten != forgotten {
			return
		}
		isProven = *page.Summary == k.expect()
		if isProven {
			k.proveExpected(r)
		}
	})
	return page, isProven, nil
}

// proveAll lists all tickets, and proves those that the cluster still has.
func (k *locker) proveAll(r renewal) error {
	k.update(func() { k.expect() })
	var after uint64
	for more := true; more; {
		page, err := k.list(after, r)
		if err != nil {
			return err
		}
		k.update(func() { k.proveListed(page.Locks, r) })
		after, more = *page.After, page.More
	}
	k.update(func() {
		k.loseUnlisted()
		k.cursor = after
	})
	return nil
}
