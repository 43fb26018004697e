package callsign

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"
)

const (
	beginLook   = 50 * time.Millisecond // between checks whether the work can begin
	withdrawMax = time.Second           // to remove a node that has not led
	holdMax     = 30 * time.Second      // the longest wait that replicas accept
)

// LeadOptions are the options of [Client.Lead].
type LeadOptions struct {
	// TTL is the time of the leader's lease, from 1 s to 10 min. The default is 10 s. A dead leader
	// is replaced after about this time.
	TTL time.Duration
	// Address tells other clients where the leader is; see [WithAddress].
	Address string
	// OnError is called with the cause when the candidate or leader stops working, for example
	// because no endpoint responds. It is called whenever [Config].Logger gets a warning, on another
	// goroutine, one call at a time.
	OnError func(error)
}

// Lead waits until this program is the leader for a name, calls work once, and then releases the
// name. It competes with other callers of Lead, with "callsign run" and with the other clients of
// callsign. It waits through outages, until ctx ends.
//
// The context of work is cancelled when ctx ends, when the name or the lease is lost, or when only
// a quarter of the TTL is left because no heartbeat succeeds. Then work must stop within that
// quarter. Its Err and Done methods read the clock, so they are correct immediately after the
// process was suspended; a context derived from it follows a moment later.
//
// The token is higher for each leader. Send it with every write to another system, which must
// refuse tokens below the highest that it has seen: a process can stall after any check.
// docs/safety.md, under "Leaders", has the exact guarantee.
//
// Lead returns the error of work. If the leadership was lost, and work returns nil or an error that
// matches [context.Canceled], it returns [ErrLeadershipLost]; call Lead again to compete again. If
// work was not called, the error is that of ctx or a [*RefusedError]. If the deadline of ctx passes
// during an outage, the error also names the cause; test for it with [errors.Is].
func (c *Client) Lead(ctx context.Context, name string, opts LeadOptions, work func(ctx context.Context, token uint64) error) error {
	if err := checkName(name); err != nil {
		return err
	}
	k := &candidate{c: c, name: name, ttl: ttlOrDefault(opts.TTL), address: opts.Address, rivals: rivals{}}
	k.health = c.t.newHealth(fmt.Sprintf("the candidate for %q", name), opts.OnError)
	defer k.health.close()
	for failures := 0; ; failures++ {
		if worked, err := k.tryNode(ctx, work); worked || permanent(err) {
			return err
		}
		if !sleep(ctx, backoff(failures)) {
			return withCause(ctx, k.health.problem())
		}
	}
}

// candidate is one call of Lead. It follows the protocol of client/callsign_lead.c.
//
// Each node holds the name at most once. If it may have held it without leading, it is removed, and
// the candidate takes another one. So other candidates can wait for the end of a holder's lease,
// and each leadership has a new token.
type candidate struct {
	c             *Client
	name, address string
	ttl           time.Duration
	rivals        rivals
	health        *health
	revision      uint64        // of the registry, after the last write
	othersEnd     time.Duration // when leases from before a restore have ended
}

var errNodeSpent = errors.New("this node cannot lead")

// tryNode competes with a new node, and reports whether work was called.
func (k *candidate) tryNode(ctx context.Context, work func(context.Context, uint64) error) (worked bool, err error) {
	id, sent := randomID(), leaseClock()
	a, err := k.c.t.do(hiddenDeadline{ctx}, newLease(id, k.ttl, k.address, map[string]string{leadAttribute: "1"}, &nodeInfo{}))
	k.health.note(ctx, dutyLease, err)
	if err != nil {
		return false, err
	}
	k.sawBreak(a)

	// Heartbeats continue until work has returned, even after ctx has ended: successors wait for
	// the end of the lease.
	l := newLeadership(ctx, k, id, sent)
	heartbeats := spawn(context.Background(), l.keepLease)
	limit := shorter(withdrawMax, k.c.t.timeout)
	defer func() {
		l.cancel()
		heartbeats.stop()
		_ = k.c.removeNode(id, 0, limit) // if this fails, the lease expires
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

// sawBreak reports whether the cluster was restored or rebuilt since the last write. That may free
// the name while a leader that is cut off continues, so the candidate waits for one TTL.
func (k *candidate) sawBreak(a attempt) bool {
	revision, ok := a.revision()
	if !ok {
		return false
	}
	broke := k.revision != 0 && (revision < k.revision || revision-k.revision >= restoreRevisions)
	if k.revision = revision; broke {
		k.othersEnd = leaseClock() + k.ttl
	}
	return broke
}

// compete registers the name as soon as it is free.
func (k *candidate) compete(ctx context.Context, id uint64) (Entry, error) {
	op := PutOp(k.name, id, randomID(), IfAbsent())
	for failures := 0; ; failures++ {
		entry, a, err := k.c.apply(ctx, op)
		holder := refusal(err).Current
		if holder != nil || refusal(err).Code == "name_claimed" {
			k.health.set(dutyNames, nil)
		} else {
			k.health.note(ctx, dutyNames, err)
		}
		switch {
		case k.sawBreak(a), holder != nil && holder.NodeID == id:
			return Entry{}, errNodeSpent
		case err == nil, errors.Is(err, ErrUnknown), permanent(err), leaseEnded(err):
			return entry, err
		case holder != nil && k.awaitFree(ctx, *holder):
			failures = -1
		case !sleep(ctx, backoff(failures)):
			return Entry{}, ctx.Err()
		}
	}
}

// awaitFree notes each holder of the name until it is free. It returns false if it cannot be read.
func (k *candidate) awaitFree(ctx context.Context, holder Entry) bool {
	for {
		var next Entry
		changed := intoEntry(&next, k.name)
		r := &request{
			method: http.MethodGet, path: "/api/registry", hold: shorter(k.ttl/3, holdMax), lane: laneStream,
			query:  k.c.query("name", k.name, "after", decimal(holder.Revision)),
			header: map[string]string{"Callsign-Mark": k.rivals.note(ctx, k.c, holder.NodeID)},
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
func (k *candidate) awaitBegin(l *leadership, entry Entry) (mark string, err error) {
	ctx, won := hiddenDeadline{l.Context}, leaseClock()
	l.setEntry(entry) // heartbeats that miss the entry were sent before the confirmation below
	for confirmed := false; ; {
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
		othersHaveEnded := len(k.rivals) == 0 && leaseClock() >= k.othersEnd
		if confirmed && othersHaveEnded && l.left() >= k.ttl/2 {
			return mark, nil
		}
		if !sleep(l.Context, beginLook) {
			return "", errNodeSpent
		}
	}
}
