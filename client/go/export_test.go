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

// GatherWrites makes all writes that may share a request wait for SendGathered, even before the
// first response.
func GatherWrites(c *Client) {
	ws := c.t.writes
	ws.mu.Lock()
	defer ws.mu.Unlock()
	ws.isHeld = true
	ws.trip = 0
	c.t.era().isOrdered.Store(true)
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
