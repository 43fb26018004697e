package callsign

import (
	"context"
	"fmt"
	"net/url"
	"sync"
	"sync/atomic"
	"time"
)

// SessionOptions are the options of [Client.NewSession].
type SessionOptions struct {
	// TTL is how long the names stay after the last heartbeat, from 1 s to 10 min. The default is
	// 10 s.
	TTL time.Duration
	// Address and Attributes describe the node to other clients.
	Address    string
	Attributes map[string]string
	// OnNameLost is called within one TTL if another client has replaced or removed a name. The reason
	// is then the refusal "name_taken" with the new holder, or [ErrNotFound]. It is also called if a
	// name cannot be registered again after the lease was lost. The session no longer keeps the name.
	// Without this callback, the loss is logged.
	OnNameLost func(name string, reason error)
	// OnError is called with the cause when the session stops working: once for each outage, and
	// again if a refusal or a certificate becomes the cause. See [Session.Problem].
	//
	// Both callbacks run on another goroutine, one call at a time, and may use the session. One that
	// blocks delays only the next one.
	OnError func(error)
}

// Session is a node with a random id and a lease that is renewed in the background. Its names are
// removed when it is closed, or one TTL after the program dies.
//
// If the lease expires while the program runs, the session begins a new incarnation of the node,
// and registers its names again if they are free. So two programs can believe for a while that
// they have the same name. Use [Session.Lock] or [Client.Lead] for mutual exclusion.
//
// A Session is safe for concurrent use. Changes of different names run concurrently. Those of one
// name take effect in order, also if a call was cancelled.
type Session struct {
	c       *Client
	id      uint64
	opts    SessionOptions
	ctx     context.Context // ends with the session
	cancel  context.CancelFunc
	tasks   [3]*task
	tend    chan struct{} // asks to complete and restore the names
	renewed chan struct{} // gets a value after each heartbeat
	health  *health
	locker  atomic.Pointer[locker] // of the present lease, or of the one that is being requested
	// identified is set with the first lock. Then the attributes include host name and pid.
	identified atomic.Bool

	mu         sync.Mutex
	lease      lease
	attributes map[string]string // replaced, never modified
	names      map[string]keptName
	keeps      uint64           // counts the updates of names
	turns      map[string]*turn // of the names that are being changed

	closeOnce sync.Once
	closeErr  error
}

type lease struct {
	incarnation  uint64
	epoch        int           // rises whenever the names may have been removed
	end          time.Duration // on leaseClock; 0 if the lease is lost
	revision     uint64        // of the registry, in the last response
	era          *era          // of the last response
	namesChanged uint64        // in the last response
}

// NewSession takes a lease. ctx limits only this call; the session runs until [Session.Close].
func (c *Client) NewSession(ctx context.Context, opts SessionOptions) (*Session, error) {
	opts.TTL = ttlOrDefault(opts.TTL)
	s := &Session{
		c: c, id: randomID(), opts: opts, attributes: copyAttributes(opts.Attributes),
		names: map[string]keptName{}, turns: map[string]*turn{},
		tend: make(chan struct{}, 1), renewed: make(chan struct{}, 1),
	}
	s.health = c.t.newHealth(fmt.Sprint("the session of node ", s.id), opts.OnError)
	s.locker.Store(c.newLocker(s.id, opts.TTL, s.health, c.t.newHistoryTracker(opts.TTL)))
	takeLease := s.newIncarnation()
	if err := takeLease(ctx); err != nil {
		return nil, err
	}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.tasks = [3]*task{spawn(s.ctx, s.keepLease), spawn(s.ctx, s.keepNames), spawn(s.ctx, s.checkNames)}
	return s, nil
}

// NodeID returns the id of the session's node. It never changes.
func (s *Session) NodeID() uint64 { return s.id }

// Incarnation returns the number of the node's incarnation. It rises with each new lease.
func (s *Session) Incarnation() uint64 { return s.currentLease().incarnation }

// Left returns how long the lease lasts at least. It is 0 if the lease may have expired.
func (s *Session) Left() time.Duration {
	l := s.currentLease()
	if left := l.end - leaseClock(); left > 0 && s.ctx.Err() == nil && !l.era.isOver.Load() {
		return left
	}
	return 0
}

// Problem returns why the session does not work at present, or nil. The session keeps trying, for
// example until its token is replaced, and then registers its names again. Once it has ended, the
// error matches [ErrSessionEnded].
func (s *Session) Problem() error {
	if s.ctx.Err() != nil {
		return ErrSessionEnded
	}
	return s.health.problem()
}

// Done is closed when the session is closed, or another program begins an incarnation of its node.
func (s *Session) Done() <-chan struct{} { return s.ctx.Done() }

// Close ends the lease and removes the names, within [Config].Timeout. If that fails, they are
// removed when the lease expires. Further calls return the same result.
//
// Close cancels the context of each lock. If a lock is not yet released, its work may still run, so
// Close only stops the heartbeats. The lease then ends with the last [Lock.Release], or expires. It is
// also left to expire if the session has seen that another client holds or awaits a lock for its node.
//
// Meanwhile, Close waits up to a second for callbacks that are due. None begins after it returns.
func (s *Session) Close() error {
	s.closeOnce.Do(func() {
		s.cancel()
		for _, t := range s.tasks {
			t.stop()
		}
		reports := spawn(context.Background(), func(context.Context) { s.health.close() })
		defer reports.stop()
		ctx, cancel := context.WithTimeout(context.Background(), s.c.t.timeout)
		defer cancel()
		s.closeErr = s.locker.Load().close(ctx)
	})
	return s.closeErr
}

func leaseEnded(err error) bool {
	code := refusal(err).Code
	return code == "node_not_found" || code == "node_down" || code == "incarnation_ended"
}

func (s *Session) currentLease() lease {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.lease
}

// setLease is called by one goroutine at a time, so its callers may read and then write.
func (s *Session) setLease(l lease) {
	s.mu.Lock()
	changed := l.epoch != s.lease.epoch
	s.lease = l
	s.mu.Unlock()
	if changed {
		notify(s.tend)
	}
}

// newIncarnation returns a function that begins one incarnation, however often it is called. The
// lease counts from the first call, because a later one may get a replayed response.
func (s *Session) newIncarnation() func(context.Context) error {
	var node nodeInfo
	s.mu.Lock()
	r := newLease(s.id, s.opts.TTL, s.opts.Address, s.published(s.attributes), &node)
	s.mu.Unlock()
	r.query = url.Values{"incarnation": {"new"}}
	r.accept = into(&node, func() bool { return node.Incarnation != 0 && node.TTLMillis != 0 })
	sent := leaseClock()
	return func(ctx context.Context) error {
		a, err := s.c.t.do(ctx, r)
		if err == nil {
			first := newRenewal(sent, s.opts.TTL, node.TTLMillis, a)
			s.setLease(lease{node.Incarnation, s.currentLease().epoch + 1, first.end(), first.revision, first.era, 0})
			s.locker.Load().begin(node.Incarnation, first)
		}
		return err
	}
}

// keepLease keeps one lease after the other.
func (s *Session) keepLease(ctx context.Context) {
	for ctx.Err() == nil {
		k := s.locker.Load()
		err := k.keepLease(ctx, s.noteRenewal)
		if ctx.Err() != nil {
			return
		}
		if refusal(err).Code == "incarnation_ended" {
			s.health.set(dutyLease, fmt.Errorf("%w: another program took its node id", ErrSessionEnded))
			s.cancel()
			return
		}
		s.locker.Store(s.c.newLocker(s.id, s.opts.TTL, s.health, k.history))
		l := s.currentLease()
		l.end = 0
		s.setLease(l)
		s.health.set(dutyLease, err)
		s.health.set(dutyNames, err) // until they are registered again
		s.regainLease(ctx)
	}
}

func (s *Session) noteRenewal(r renewal) {
	l := s.currentLease()
	if r.revision >= l.revision+restoreRevisions || r.era != l.era {
		l.epoch++ // a restore keeps the lease, but removes names newer than the backup
	}
	if r.revision != 0 {
		l.revision = r.revision
	}
	l.end = r.end()
	l.era = r.era
	l.namesChanged = r.namesChanged
	s.setLease(l)
	notify(s.renewed)
}

func (s *Session) regainLease(ctx context.Context) {
	begin := s.newIncarnation()
	for failures := 0; ; failures++ {
		err := begin(ctx)
		s.health.note(ctx, dutyLease, err)
		if permanent(err) {
			s.locker.Load().noteFailure(err)
		}
		if err == nil || !sleep(ctx, backoff(failures)) {
			return
		}
		if !undecided(err) && !permanent(err) {
			begin = s.newIncarnation() // the old key would replay the refusal
		}
	}
}
