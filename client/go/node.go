package callsign

import (
	"context"
	"maps"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"strings"
	"time"
)

const (
	// restoreRevisions is half of the amount by which restoring a backup raises the revision.
	restoreRevisions = 500_000_000

	// The limits of the replicas for the attributes of a node.
	attributesMax      = 16
	attributesBytesMax = 1024
	attributeOverhead  = 3 // bytes that each one counts in addition to its name and value

	holderHostMax = 128 // bytes; the replicas treat a longer host as unknown
)

// Node describes a node that has or had a lease.
type Node struct {
	ID uint64
	// Up reports whether the node has a lease. If not, it has expired or was revoked.
	Up          bool
	TTL         time.Duration
	Incarnation uint64 // 0 if the node has begun none
	Address     string
	Attributes  map[string]string
}

// Node reads a node. It accepts [Stale]. If the cluster knows no lease of the node, the error is
// [ErrNotFound].
func (c *Client) Node(ctx context.Context, id uint64, opts ...ReadOption) (Node, error) {
	consistency := withOptions(url.Values{}, opts).Get("consistency")
	info, err := c.getNode(ctx, id, consistency)
	if err != nil {
		return Node{}, err
	}
	if info.State != "up" && info.State != "down" {
		return Node{}, ErrNotFound
	}
	if info.LongMillis != 0 {
		info.TTLMillis = info.LongMillis
	}
	return Node{
		ID: id, Up: info.State == "up", TTL: time.Duration(info.TTLMillis) * time.Millisecond,
		Incarnation: info.Incarnation, Address: info.Address, Attributes: copyAttributes(info.Attributes),
	}, nil
}

// nodeInfo is a node in a response.
type nodeInfo struct {
	State       string            `json:"state"`
	TTLMillis   int64             `json:"ttl_ms"`
	LongMillis  int64             `json:"long_ttl_ms"`
	Revision    uint64            `json:"revision"`
	Incarnation uint64            `json:"incarnation"`
	Address     string            `json:"address"`
	Attributes  map[string]string `json:"attributes"`
}

func ttlOrDefault(ttl time.Duration) time.Duration {
	if ttl == 0 {
		return 10 * time.Second
	}
	return ttl.Truncate(time.Millisecond) // as the replicas get it
}

func copyAttributes(attributes map[string]string) map[string]string {
	result := make(map[string]string, len(attributes))
	maps.Copy(result, attributes)
	return result
}

// holderHost returns CALLSIGN_HOLDER_HOST if that is valid, or else the system's host name.
func holderHost() (string, error) {
	given := os.Getenv("CALLSIGN_HOLDER_HOST")
	isForbidden := func(r rune) bool { return r < '!' || r > '~' }
	if given == "" || len(given) > holderHostMax || strings.IndexFunc(given, isForbidden) >= 0 {
		return os.Hostname()
	}
	return given, nil
}

// withIdentity returns the attributes with the host name and pid of this program, if there is room.
// An operator sees them as the holder of a lock.
func withIdentity(attributes map[string]string) map[string]string {
	result := map[string]string{"callsign.pid": strconv.Itoa(os.Getpid())}
	if host, err := holderHost(); err == nil && checkName(host) == nil {
		result["callsign.host"] = host
	}
	maps.Copy(result, attributes)
	bytes := 0
	for name, value := range result {
		bytes += len(name) + len(value) + attributeOverhead
	}
	if len(result) > attributesMax || bytes > attributesBytesMax {
		return attributes
	}
	return result
}

func nodePath(id uint64) string { return "/api/nodes/" + decimal(id) }

func incarnationQuery(incarnation uint64) url.Values {
	if incarnation == 0 {
		return nil
	}
	return url.Values{"incarnation": {decimal(incarnation)}}
}

// newLease returns a request that takes a lease and stores the result in *node.
func newLease(id uint64, ttl time.Duration, address string, attributes map[string]string, node *nodeInfo) *request {
	body := object{"ttl_ms": ttl.Milliseconds()}
	if address != "" {
		body["address"] = address
	}
	if len(attributes) > 0 {
		body["attributes"] = attributes
	}
	r := newWrite(http.MethodPut, nodePath(id), nil, body, into(node, func() bool { return node.TTLMillis != 0 }))
	r.lane = laneLease
	return r
}

// leaseID is a lease as its owner has requested it.
type leaseID struct {
	nodeID, incarnation uint64
	ttl                 time.Duration
}

// renewal is a successful heartbeat or request for a lease.
type renewal struct {
	sent     time.Duration // on leaseClock
	ttl      time.Duration // the smaller of the requested and the granted one
	revision uint64        // of the registry; 0 if the response has none
	took     time.Duration // the response time
	era      *era
	// namesChanged differs from that of an earlier heartbeat if another client has changed a name of the node.
	namesChanged uint64
}

func newRenewal(sent, requested time.Duration, grantedMillis int64, a attempt) renewal {
	revision, _ := a.revision()
	ttl := min(requested, time.Duration(grantedMillis)*time.Millisecond)
	return renewal{sent: sent, ttl: ttl, revision: revision, took: leaseClock() - a.sent, era: a.era}
}

func (r renewal) end() time.Duration { return r.sent + r.ttl }

// stopAt returns when work must begin to stop.
func (r renewal) stopAt() time.Duration { return r.end() - r.ttl/4 }

// interval returns the time between the heartbeats of a holder, unless they alternate with polls.
func (r renewal) interval() time.Duration { return r.ttl / 6 }

// heartbeat renews a lease after its last renewal. It needs no key, because a repeated or late one is
// harmless. It does not give up on slow attempts while they can still save the work.
func (c *Client) heartbeat(ctx context.Context, of leaseID, l lane, last renewal) (renewal, lockSummary, error) {
	c.t.home.heartbeats.Add(1)
	defer c.t.home.heartbeats.Add(-1)
	limit := max(last.ttl/3+c.t.extraPatience(), last.stopAt()-leaseClock())
	ctx, cancel := context.WithTimeout(ctx, min(limit, c.t.timeout))
	defer cancel()
	var body struct {
		TTLMillis    int64       `json:"ttl_ms"`
		Locks        lockSummary `json:"locks"`
		SpreadMillis uint32      `json:"spread_ms"`
		NamesChanged uint64      `json:"names_changed"`
	}
	began := leaseClock()
	a, err := c.t.do(ctx, &request{
		method: http.MethodPost, path: nodePath(of.nodeID) + "/heartbeat", query: incarnationQuery(of.incarnation),
		lane: l, lease: last, isHeartbeat: true,
		accept: into(&body, func() bool { return body.TTLMillis != 0 }),
	})
	if err == nil {
		c.t.home.setSpread(body.SpreadMillis)
	}
	c.t.home.noteDelay(leaseClock() - began)
	r := newRenewal(a.sent, of.ttl, body.TTLMillis, a)
	r.namesChanged = body.NamesChanged
	return r, body.Locks, err
}

// removeNode ends a lease, removes the names of its node and releases its locks.
func (c *Client) removeNode(ctx context.Context, id, incarnation uint64, e ending) error {
	var body struct {
		Removed *uint64 `json:"removed"`
	}
	accept := into(&body, func() bool { return body.Removed != nil })
	r := newWrite(http.MethodDelete, nodePath(id), incarnationQuery(incarnation), nil, accept)
	r.lane, r.header = laneLease, e
	_, err := c.t.do(ctx, r)
	return err
}

// removeNodeLater repeats removeNode in the background, until it is decided or the client is closed.
func (c *Client) removeNodeLater(id, incarnation uint64, e ending) {
	ctx := c.t.background.context()
	go func() {
		for failures := 0; sleep(ctx, backoff(failures)); failures++ {
			if !undecided(c.removeNode(ctx, id, incarnation, e)) {
				return
			}
		}
	}()
}

// getNode reads a node. One that the cluster does not know has an empty state.
func (c *Client) getNode(ctx context.Context, id uint64, consistency string) (nodeInfo, error) {
	var node nodeInfo
	r := &request{method: http.MethodGet, path: nodePath(id), accept: into(&node, func() bool { return node.State != "" })}
	if consistency != "" {
		r.query = url.Values{"consistency": {consistency}}
	}
	_, err := c.t.do(ctx, r)
	if refusal(err).Code == "node_not_found" {
		return nodeInfo{}, nil
	}
	return node, err
}
