package callsign

import (
	"context"
	"crypto/tls"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	idleConnectionsMax = 128 // of one pool
	idleTimeMax        = 4 * time.Second
	spareTimeMax       = 20 * time.Second // shorter than the idle time of the replicas
	dialTimeMin        = 10 * time.Second // that a handshake gets, whatever the time limit of its request
	// A request takes over the dial of an earlier one, unless that is so old that it may be stuck.
	adoptionAgeMax = time.Second
	dialsMax       = 64 // from this number on, it takes over a dial of any age
)

// lane is a class of requests. All lanes share the idle connections, but requests of one lane never
// wait for those of another.
type lane int

const (
	laneRequest lane = iota // lookups and changes
	laneFence               // fences, which must not wait for the shared writes that they decide
	laneLease               // requests that take, renew or revoke a lease
	laneSession             // heartbeats and polls of a lease with tickets, and repeated heartbeats
	laneClaim               // claims that wait
	laneLock                // acquires and releases
	laneProbe               // checks of a replica
	laneStream              // watches, and candidates in a cluster without locks
	laneCount
)

func (l lane) keepsLease() bool { return l == laneLease || l == laneSession }

// laneWidth limits the connections of a lane to each endpoint; 0 is no limit. For the requests of
// the program and their fences, it also limits how many run at a time.
var laneWidth = [laneCount]int{laneRequest: 64, laneFence: 64, laneLease: 32, laneClaim: 256, laneLock: 32, laneProbe: 32}

// pools has the connections of each endpoint.
type pools struct {
	books   []*addressBook // of the given endpoints
	tls     *tls.Config
	timeout time.Duration
	guarded bool
	// The connections that were last used for a lease and for anything else stay open for spareTimeMax.
	ofLease, spare atomic.Pointer[connection]
	draining       background // the connections that await a response for a request that has ended

	mu         sync.Mutex
	byEndpoint map[*endpoint]*pool
}

// newPools returns empty pools. If guarded is set, http connects only to loopback.
func newPools(books []*addressBook, tlsConfig *tls.Config, timeout time.Duration, guarded bool) *pools {
	return &pools{books: books, tls: tlsConfig, timeout: timeout, guarded: guarded, byEndpoint: map[*endpoint]*pool{}}
}

// of returns the pool of an endpoint.
func (ps *pools) of(e *endpoint) *pool {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if p := ps.byEndpoint[e]; p != nil {
		return p
	}
	p := ps.newPool(e)
	if e.rank() == rankDropped {
		p.isRetired.Store(true)
	} else {
		ps.byEndpoint[e] = p
	}
	return p
}

func (ps *pools) newDialer(e *endpoint) *dialer {
	d := &dialer{endpoint: e, tcp: net.Dialer{Timeout: max(ps.timeout, dialTimeMin)}}
	if e.isSecure {
		d.tls = ps.tls.Clone()
		d.tls.ServerName = e.serverName
	} else if ps.guarded || e.isLoopbackOnly {
		d.tcp.Control = permitLoopback // checks the addresses of host names
	}
	return d
}

func (ps *pools) newPool(e *endpoint) *pool {
	p := &pool{owner: ps, dialer: ps.newDialer(e)}
	for l, width := range laneWidth {
		if width > 0 {
			p.busy[l] = make(chan struct{}, width)
		}
	}
	return p
}

func (ps *pools) all() []*pool {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	all := make([]*pool, 0, len(ps.byEndpoint))
	for _, p := range ps.byEndpoint {
		all = append(all, p)
	}
	return all
}

// retire removes the pools of the matching endpoints. Their running requests continue.
func (ps *pools) retire(match func(*endpoint) bool) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	for e, p := range ps.byEndpoint {
		if match(e) {
			p.isRetired.Store(true)
			delete(ps.byEndpoint, e)
			p.cancelUnwantedDials()
			go p.closeIdle(0) // closing a TLS connection writes to it
		}
	}
}

// closeIdle closes the connections that no request uses or waits for.
func (ps *pools) closeIdle() {
	ps.draining.stop()
	for _, p := range ps.all() {
		p.cancelUnwantedDials()
		p.closeIdle(0)
	}
}

func (ps *pools) hasExpired(c *connection) bool {
	if c == ps.ofLease.Load() || c == ps.spare.Load() {
		return time.Since(c.idleSince) >= spareTimeMax
	}
	return time.Since(c.idleSince) >= idleTimeMax
}

// pool has the connections to one endpoint.
type pool struct {
	owner     *pools
	dialer    *dialer
	isRetired atomic.Bool              // it keeps no idle connections
	busy      [laneCount]chan struct{} // a value for each connection in use; nil without a limit

	mu    sync.Mutex
	idle  []*connection // the longest unused first
	dials []*dial       // the oldest first
	sweep *time.Timer   // runs while there are idle connections
}

// dial is a connection that is being opened. It continues if its request ends, or gets another
// connection first.
type dial struct {
	began  time.Time
	cancel context.CancelFunc
	waiter chan dialResult // nil if no request waits
	lane   lane            // of the waiter
}

type dialResult struct {
	connection *connection
	err        error
}

// take returns an idle connection, or else the next one that is ready. Call give after a success.
func (p *pool) take(ctx context.Context, l lane) (*connection, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if p.busy[l] != nil && !acquire(ctx, p.busy[l]) {
		return nil, ctx.Err()
	}
	c := p.takeIdle(l)
	for c != nil && !c.isUsable() {
		c.abort()
		c = p.takeIdle(l)
	}
	if c == nil {
		var err error
		c, err = p.connect(ctx, l)
		if err != nil {
			p.leave(l)
			return nil, err
		}
	}
	c.lane = l
	return c, nil
}

func (p *pool) leave(l lane) {
	if p.busy[l] != nil {
		<-p.busy[l]
	}
}

// takeIdle returns the connection that was used last, or nil. A stream would not give it back, so it
// does not get that of a lease.
func (p *pool) takeIdle(l lane) *connection {
	p.mu.Lock()
	defer p.mu.Unlock()
	last := len(p.idle) - 1
	at := last
	if at >= 0 && l == laneStream && p.idle[at] == p.owner.ofLease.Load() {
		at--
	}
	if at < 0 {
		return nil
	}
	c := p.idle[at]
	p.idle[at] = p.idle[last]
	p.idle[last] = nil
	p.idle = p.idle[:last]
	return c
}

func (p *pool) connect(ctx context.Context, l lane) (*connection, error) {
	waiter := make(chan dialResult, 1)
	p.mu.Lock()
	d := p.findDial(ctx, l)
	d.waiter, d.lane = waiter, l
	p.mu.Unlock()
	select {
	case result := <-waiter:
		return result.connection, result.err
	case <-ctx.Done():
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if d.waiter == waiter {
		d.waiter = nil
	} else if result := <-waiter; result.err == nil {
		p.keep(result.connection)
	}
	return nil, ctx.Err()
}

// findDial returns a dial without a waiter, and starts one if necessary. The caller holds the mutex.
func (p *pool) findDial(ctx context.Context, l lane) *dial {
	isFull := len(p.dials) >= dialsMax && l != laneSession
	for _, d := range slices.Backward(p.dials) {
		if d.waiter == nil && (isFull || time.Since(d.began) < adoptionAgeMax) {
			return d
		}
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	d := &dial{began: time.Now(), cancel: cancel}
	p.dials = append(p.dials, d)
	go p.runDial(ctx, d)
	return d
}

func (p *pool) runDial(ctx context.Context, d *dial) {
	defer d.cancel()
	for _, book := range p.owner.books {
		book.prepare(ctx)
	}
	c, err := p.dialer.dial(ctx)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.dials, _ = partition(p.dials, func(other *dial) bool { return other != d })
	switch {
	case d.waiter != nil:
		d.waiter <- dialResult{c, err}
		d.waiter = nil
	case err != nil:
	case ctx.Err() != nil:
		c.abort()
	default:
		p.owner.spare.Store(c)
		p.keep(c)
	}
}

func (p *pool) cancelUnwantedDials() {
	p.mu.Lock()
	defer p.mu.Unlock()
	var unwanted []*dial
	unwanted, p.dials = partition(p.dials, func(d *dial) bool { return d.waiter == nil })
	for _, d := range unwanted {
		d.cancel()
	}
}

// give ends the use of a connection.
func (p *pool) give(c *connection, isReusable bool) {
	defer p.leave(c.lane)
	if !isReusable {
		c.abort()
		return
	}
	c.hasResponded = true
	if c.lane.keepsLease() {
		p.owner.ofLease.Store(c)
	} else {
		p.owner.spare.Store(c)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.keep(c)
}

// keep passes a connection to a request that waits for one, or makes it idle. That of a lease is
// passed only to a lease. The caller holds the mutex.
func (p *pool) keep(c *connection) {
	c.idleSince = time.Now()
	for _, d := range p.dials {
		if d.waiter != nil && (d.lane.keepsLease() || !c.lane.keepsLease()) {
			d.waiter <- dialResult{connection: c}
			d.waiter = nil
			return
		}
	}
	if len(p.idle) == idleConnectionsMax || p.isRetired.Load() {
		c.abort()
		return
	}
	p.idle = append(p.idle, c)
	p.startSweep()
}

// startSweep closes idle connections when their time is over. The caller holds the mutex.
func (p *pool) startSweep() {
	if p.sweep == nil && len(p.idle) > 0 {
		pause := max(idleTimeMax-time.Since(p.idle[0].idleSince), time.Second)
		p.sweep = time.AfterFunc(pause, func() { p.closeMatching(p.owner.hasExpired) })
	}
}

// closeIdle closes the connections that have been idle for at least the given time.
func (p *pool) closeIdle(age time.Duration) {
	p.closeMatching(func(c *connection) bool { return time.Since(c.idleSince) >= age })
}

func (p *pool) closeMatching(match func(*connection) bool) {
	p.mu.Lock()
	var old []*connection
	old, p.idle = partition(p.idle, match)
	if p.sweep != nil {
		p.sweep.Stop()
		p.sweep = nil
	}
	p.startSweep()
	p.mu.Unlock()
	for _, c := range old {
		c.close()
	}
}

func partition[T any](items []T, match func(T) bool) (matching, others []T) {
	for _, item := range items {
		if match(item) {
			matching = append(matching, item)
		} else {
			others = append(others, item)
		}
	}
	return matching, others
}

func isLocal(ip net.IP) bool { return ip.IsLoopback() || ip.IsUnspecified() }

func permitLoopback(_, address string, _ syscall.RawConn) error {
	if host, _, err := net.SplitHostPort(address); err != nil || !isLocal(net.ParseIP(host)) {
		return errInsecureToken
	}
	return nil
}
