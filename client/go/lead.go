package callsign

import (
	"context"
	"errors"
	"fmt"
	"time"
)

const (
	// leadAttribute marks a node whose lease ends with its leadership.
	leadAttribute = "callsign.lead"
	roleAttribute = "callsign.role"
	withdrawMax   = time.Second // to remove a node that has not led
)

// Role tells the cluster what to expect of a leader.
type Role string

const (
	// RoleJob is work that ends by itself. A drain waits for it, and the name may be free between two runs.
	RoleJob Role = "job"
	// RoleService is work that should always run. A drain moves it, and without a leader it reads "down".
	RoleService Role = "service"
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
	// ReportsStart makes the leader count as starting until its work calls [ReportStart]. "callsign
	// move" waits for that.
	ReportsStart bool
	// Role is [RoleJob] or [RoleService]. Without one, the name keeps the role of its last leader, but a
	// drain treats this leader as a service.
	Role Role
}

// Lead waits until this program is the leader for a name, calls work once, and then releases the
// name. It competes with other callers of Lead, with [Session.Lock], with "callsign run" and with the
// other clients of callsign. It waits through outages, until ctx ends. Each call has its own lease;
// for many names, use the locks of one session.
//
// The context of work is cancelled when ctx ends, when the name or the lease is lost, or when only
// a quarter of the TTL is left because no heartbeat succeeds. Then work must stop within that
// quarter. Its Err and Done methods read the clock, so they are correct immediately after the
// process was suspended; a context derived from it follows a moment later. [Cause] says why it was
// cancelled.
//
// The token is higher for each leader. Send it with every write to another system, which must
// refuse tokens below the highest that it has seen: a process can stall after any check.
// docs/safety.md, under "Leaders", has the exact guarantee. [Leadership] writes values under this
// protection.
//
// The history of the name shows how work ended. A panic or an error is a failure, unless the error
// comes from the cancellation. Only the type of the error is sent, never its text.
//
// Lead returns the error of work. If the leadership was lost, and work returns nil or an error that
// matches [context.Canceled], it returns [ErrLeadershipLost]; call Lead again to compete again. If
// work was not called, the error is that of ctx or a [*RefusedError]. If the deadline of ctx passes
// during an outage, the error also names the cause; test for it with [errors.Is].
func (c *Client) Lead(ctx context.Context, name string, opts LeadOptions, work func(ctx context.Context, token uint64) error) error {
	if err := checkName(name); err != nil {
		return err
	}
	if opts.Role != "" && opts.Role != RoleJob && opts.Role != RoleService {
		return invalid("bad_request", "the role must be %q or %q, not %q", RoleJob, RoleService, opts.Role)
	}
	k := &candidate{c: c, name: name, ttl: ttlOrDefault(opts.TTL), address: opts.Address, role: opts.Role}
	if opts.ReportsStart {
		k.started = make(chan struct{}, 1)
	}
	k.history = c.t.newHistoryTracker(k.ttl)
	k.health = c.t.newHealth(fmt.Sprintf("the candidate for %q", name), opts.OnError)
	defer k.health.close()
	c.overtake(takingOp(name))
	lead := c.withLeadership(name, k.withStart(work))
	for failures := 0; ; failures++ {
		worked, err := k.tryNode(ctx, lead)
		if worked || permanent(err) {
			return err
		}
		if !sleep(ctx, backoff(failures)) {
			return withCause(ctx, k.health.problem())
		}
	}
}

// candidate is one call of Lead. It takes a new node whenever its lease has ended.
type candidate struct {
	c             *Client
	name, address string
	role          Role
	ttl           time.Duration
	health        *health
	history       *historyTracker
	started       chan struct{} // gets a value from ReportStart; nil without ReportsStart
}

func (k *candidate) takeLease(ctx context.Context, id uint64) (renewal, error) {
	var node nodeInfo
	sent := leaseClock()
	marks := map[string]string{leadAttribute: "1"}
	if k.role != "" {
		marks[roleAttribute] = string(k.role)
	}
	if k.started != nil {
		marks[startAttribute] = "checked"
	}
	if parent := inheritedLock(); parent != "" {
		marks[parentAttribute] = parent
	}
	attributes := withIdentity(marks)
	a, err := k.c.t.do(hiddenDeadline{ctx}, newLease(id, k.ttl, k.address, attributes, &node))
	k.health.note(ctx, dutyLease, err)
	return newRenewal(sent, k.ttl, node.TTLMillis, a), err
}

// tryNode competes with a new node, and reports whether work was called.
func (k *candidate) tryNode(ctx context.Context, work leaderWork) (worked bool, err error) {
	id := randomID()
	first, err := k.takeLease(ctx, id)
	if err != nil {
		return false, err
	}
	locker := k.c.newLocker(id, k.ttl, k.health, k.history)
	locker.ending = newEnding("stopped", "", 0) // for a grant whose work never begins
	locker.begin(0, first)

	// Heartbeats continue until work has returned, even after ctx has ended or the lock was lost:
	// the next leader waits for the end of the lease.
	heartbeats := spawn(context.Background(), func(ctx context.Context) {
		if err := locker.keepLease(ctx, func(renewal) {}); leaseEnded(err) {
			k.health.set(dutyLease, err)
		}
	})
	limit := min(withdrawMax, k.c.t.timeout)
	defer func() {
		heartbeats.stop()
		ctx, cancel := context.WithTimeout(context.Background(), limit)
		defer cancel()
		_ = locker.close(ctx) // it continues in the background
	}()

	lock, err := k.awaitLock(ctx, locker)
	if err != nil {
		return false, err
	}
	defer locker.endWork(lock.ticket)
	if err := lock.Context().Err(); err != nil {
		return false, err
	}
	limit = k.c.t.timeout
	if k.started != nil {
		report := spawn(context.Background(), func(ctx context.Context) { k.reportStart(ctx, id, lock.Token()) })
		defer report.stop()
	}
	began, result := leaseClock(), errPanicked
	defer func() { locker.setEnding(endingOf(lock.ticket.work, result, began, k.ttl)) }()
	result = work(lock.ticket.work)
	return true, leadResult(result, lock.ticket.work.isLost(leaseClock()))
}

// awaitLock asks for the lock until it is granted, or this node cannot get it.
func (k *candidate) awaitLock(ctx context.Context, locker *locker) (*Lock, error) {
	for failures := 0; ; failures++ {
		lock, err := locker.lock(ctx, ctx, k.name, false)
		switch {
		case err == nil, errors.Is(err, errTicketGone), refusal(err).Code == "name_claimed":
			k.health.set(dutyNames, nil)
		case ctx.Err() != nil, leaseEnded(err):
			return nil, err
		default:
			k.health.set(dutyNames, err)
		}
		if err == nil || permanent(err) {
			return lock, err
		}
		if !sleep(ctx, backoff(failures)) {
			return nil, ctx.Err()
		}
	}
}

// leadResult maps the error of the work to the error that Lead returns.
func leadResult(err error, isLost bool) error {
	hasOnlyStopped := err == nil || (errors.Is(err, context.Canceled) && !errors.Is(err, ErrUnknown))
	if isLost && hasOnlyStopped {
		return ErrLeadershipLost
	}
	return err
}
