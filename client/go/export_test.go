package callsign

import "context"

// SetResolver replaces the name server of a client that has not been used yet.
func SetResolver(c *Client, lookUp func(ctx context.Context, host string) ([]string, error)) {
	for _, book := range c.t.credentials.files.books {
		book.lookUp = lookUp
	}
}

// JoinCrowd has the effect of a heartbeat in a cluster with 2,000 leases.
func JoinCrowd(c *Client) { c.t.home.setSpread(4000) }

// PutOffChecks has the effect of a long time in which the client has not resolved its names.
func PutOffChecks(c *Client) {
	s := c.t.surveyor
	s.mu.Lock()
	defer s.mu.Unlock()
	s.schedule(leaseClock() - checkInterval)
}

// GatherWrites makes all writes that may share a request wait for SendGathered.
func GatherWrites(c *Client) {
	ws := c.t.writes
	ws.mu.Lock()
	defer ws.mu.Unlock()
	ws.isHeld = true
	ws.trip = 0
}

// CountGathered returns the number of writes that wait for SendGathered.
func CountGathered(c *Client) (count int) {
	ws := c.t.writes
	ws.mu.Lock()
	defer ws.mu.Unlock()
	for _, s := range ws.gathering {
		count += len(s.members)
	}
	return count
}

// AgeAbandonedWrites has the effect of five minutes on the abandoned writes.
func AgeAbandonedWrites(c *Client) {
	as := &c.t.writes.abandoned
	as.mu.Lock()
	defer as.mu.Unlock()
	for _, writes := range as.bySubject {
		for _, a := range writes {
			a.shared.began -= repeatMax
		}
	}
}

// CountAbandoned returns the number of names and keys with abandoned writes that still matter.
func CountAbandoned(c *Client) int {
	as := &c.t.writes.abandoned
	as.mu.Lock()
	defer as.mu.Unlock()
	as.sweep()
	return len(as.bySubject)
}

// SendGathered ends the effect of GatherWrites.
func SendGathered(c *Client) {
	ws := c.t.writes
	ws.mu.Lock()
	defer ws.mu.Unlock()
	ws.isHeld = false
	for _, s := range ws.gathering {
		ws.dispatch(s)
	}
}

// NarrowLane lets only one further fence run at a time.
func NarrowLane(c *Client) {
	for i := 1; i < laneWidth[laneFence]; i++ {
		c.t.running[laneFence] <- struct{}{}
	}
}

// CountIdleAfterSilence interrupts a batch that gets no response, and counts the idle connections.
func CountIdleAfterSilence(c *Client, isObsolete bool) int {
	ctx, cancel := context.WithTimeout(context.Background(), 10*patience)
	defer cancel()
	obsolete := make(chan struct{})
	if isObsolete {
		close(obsolete)
	}
	r, _ := c.newBatch([]Op{GetOp("a")}, randomKey(), &batchResponse{})
	r.obsolete = obsolete
	e, with := c.t.first.Load(), c.t.credentials.get(ctx)
	_, _, _ = c.t.send(ctx, e, r, with)
	p := with.pools.of(e)
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.idle)
}
