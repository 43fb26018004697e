package callsign

import (
	"context"
	"crypto/tls"
	"net"
	"sync"
	"syscall"
	"time"
)

const (
	idleConnectionsMax = 64               // of one pool
	idleTimeMax        = 20 * time.Second // shorter than that of the replicas
)

// lane is a class of requests with its own connections. Requests of one lane never wait for those
// of another.
type lane int

const (
	laneRequest lane = iota // lookups and changes
	laneLease               // requests that renew or revoke a lease
	laneClaim               // claims that wait
	laneLock                // acquires and releases
	laneProbe               // checks of a replica that holds a request
	laneStream              // one connection for each watch, candidate and session with locks
	laneCount
)

// laneWidth limits the connections of a lane to each endpoint; 0 is no limit. For the requests of
// the program, it also limits how many run at a time.
var laneWidth = [laneCount]int{laneRequest: 64, laneLease: 32, laneClaim: 256, laneLock: 32, laneProbe: 32}

// pools has the connections of each endpoint and lane.
type pools struct {
	byEndpoint [][laneCount]pool
}

// newPools returns empty pools. If guarded is set, http connects only to loopback.
func newPools(targets []target, tlsConfig *tls.Config, timeout time.Duration, guarded bool) *pools {
	ps := &pools{byEndpoint: make([][laneCount]pool, len(targets))}
	for i, to := range targets {
		d := &dialer{tcp: net.Dialer{Timeout: timeout}, address: to.address}
		if to.isSecure {
			d.tls = tlsConfig.Clone()
			d.tls.ServerName = to.serverName
		} else if guarded {
			d.tcp.Control = permitLoopback // checks the addresses of host names
		}
		for l, width := range laneWidth {
			p := &ps.byEndpoint[i][l]
			p.dialer = d
			if width > 0 {
				p.busy = make(chan struct{}, width)
			}
		}
	}
	return ps
}

func (ps *pools) closeIdle() {
	for i := range ps.byEndpoint {
		for l := range laneWidth {
			ps.byEndpoint[i][l].closeIdle(0)
		}
	}
}

// pool has the connections of one lane to one endpoint.
type pool struct {
	dialer *dialer
	busy   chan struct{} // a value for each connection in use; nil without a limit

	mu    sync.Mutex
	idle  []*connection // the longest unused first
	sweep *time.Timer   // runs while there are idle connections
}

// take returns an idle connection, or else a new one. Call give after a success.
func (p *pool) take(ctx context.Context) (*connection, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if p.busy != nil && !acquire(ctx, p.busy) {
		return nil, ctx.Err()
	}
	for c := p.takeIdle(); c != nil; c = p.takeIdle() {
		if c.isUsable() {
			return c, nil
		}
		c.abort()
	}
	c, err := p.dialer.dial(ctx)
	if err != nil {
		p.leave()
	}
	return c, err
}

func (p *pool) leave() {
	if p.busy != nil {
		<-p.busy
	}
}

func (p *pool) takeIdle() *connection {
	p.mu.Lock()
	defer p.mu.Unlock()
	last := len(p.idle) - 1
	if last < 0 {
		return nil
	}
	c := p.idle[last]
	p.idle[last] = nil
	p.idle = p.idle[:last]
	return c
}

// give ends the use of a connection.
func (p *pool) give(c *connection, isReusable bool) {
	defer p.leave()
	if !isReusable {
		c.abort()
	} else if !p.keep(c) {
		c.close()
	}
}

func (p *pool) keep(c *connection) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.idle) == idleConnectionsMax {
		return false
	}
	c.idleSince = time.Now()
	p.idle = append(p.idle, c)
	p.startSweep()
	return true
}

// startSweep closes the oldest idle connection when its time is over. The caller holds the mutex.
func (p *pool) startSweep() {
	if p.sweep == nil && len(p.idle) > 0 {
		p.sweep = time.AfterFunc(idleTimeMax-time.Since(p.idle[0].idleSince), func() { p.closeIdle(idleTimeMax) })
	}
}

// closeIdle closes the connections that have been idle for at least the given time.
func (p *pool) closeIdle(age time.Duration) {
	p.mu.Lock()
	count := 0
	for count < len(p.idle) && time.Since(p.idle[count].idleSince) >= age {
		count++
	}
	old := p.idle[:count]
	p.idle = append([]*connection(nil), p.idle[count:]...)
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

func isLocal(ip net.IP) bool { return ip.IsLoopback() || ip.IsUnspecified() }

func permitLoopback(_, address string, _ syscall.RawConn) error {
	if host, _, err := net.SplitHostPort(address); err != nil || !isLocal(net.ParseIP(host)) {
		return errInsecureToken
	}
	return nil
}
