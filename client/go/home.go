package callsign

import (
	"sort"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// nearMargin is added to twice the response time of the nearest endpoint. A slower one is distant.
	nearMargin = 20 * time.Millisecond
	samplesMin = 3 // responses of the home before its distance is judged
	trialsMax  = 2 // heartbeats that go to another endpoint only to measure it
)

// home chooses the endpoint for the sessions and watches of a client, so that many clients spread
// over the replicas that are near. Only the endpoints of the best rank can be the home.
type home struct {
	heartbeats atomic.Int32 // in flight
	crowd

	mu        sync.Mutex
	shuffled  []*endpoint   // all, by rank; the first is the home. Replaced, never modified.
	current   *endpoint     // the home, or the endpoint that stands in for it
	returnAt  time.Duration // on leaseClock: when the home is tried again; 0 if not yet drawn
	distances map[*endpoint]*distance
}

type distance struct {
	fastest         time.Duration
	samples, trials int
}

func newHome(endpoints []*endpoint) *home {
	h := &home{}
	h.replace(endpoints)
	return h
}

// replace changes the endpoints, and leaves one that is no member any longer.
func (h *home) replace(endpoints []*endpoint) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.shuffled = reshuffled(h.shuffled, endpoints)
	sort.SliceStable(h.shuffled, func(i, j int) bool { return h.shuffled[i].rank() < h.shuffled[j].rank() })
	if h.current == nil || h.current.hasLeft() {
		h.current = h.shuffled[0]
	}
	distances := make(map[*endpoint]*distance, len(endpoints))
	for _, e := range endpoints {
		distances[e] = h.distances[e]
		if distances[e] == nil {
			distances[e] = &distance{}
		}
	}
	h.distances = distances
}

func (h *home) isEligible(e *endpoint) bool { return e.rank() == h.shuffled[0].rank() }

func (h *home) endpoint() *endpoint {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.shuffled[0]
}

// order returns all endpoints, beginning with the one in use.
func (h *home) order() []*endpoint {
	h.mu.Lock()
	defer h.mu.Unlock()
	return withFirst(h.shuffled, h.current)
}

// heartbeatOrder is order, but at times begins with the home in order to return to it, or with
// another endpoint in order to measure it.
func (h *home) heartbeatOrder(ttl time.Duration) (order []*endpoint, isTrial bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	order = withFirst(h.shuffled, h.current)
	if h.isCongested() {
		h.returnAt = 0
		return order, false
	}
	if h.current != h.shuffled[0] {
		if h.returnAt == 0 {
			h.returnAt = leaseClock() + between(ttl, 5*ttl/2)
		}
		if leaseClock() < h.returnAt {
			return order, false
		}
		h.returnAt = 0
		return withFirst(order, h.shuffled[0]), false
	}
	if own := h.distances[h.current]; own.samples < samplesMin || own.fastest <= nearMargin {
		return order, false
	}
	for _, other := range order[1:] {
		if h.isEligible(other) && h.distances[other].trials < trialsMax {
			h.distances[other].trials++
			return withFirst(order, other), true
		}
	}
	return order, false
}

// use makes an endpoint the current one, unless it has left, and returns the one before.
func (h *home) use(e *endpoint) (former *endpoint) {
	h.mu.Lock()
	defer h.mu.Unlock()
	former = h.current
	if !e.hasLeft() && h.distances[e] != nil {
		h.current = e
	}
	return former
}

// pass replaces an endpoint that has not responded by the next one.
func (h *home) pass(failed *endpoint) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if failed == h.current {
		h.current = successor(h.shuffled, failed)
	}
}

// measure records a response time, and replaces a home that is distant.
func (h *home) measure(e *endpoint, took time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	d := h.distances[e]
	if d == nil { // it was dropped meanwhile
		return
	}
	if d.samples == 0 || took < d.fastest {
		d.fastest = took
	}
	d.samples++
	if h.distances[h.shuffled[0]].samples < samplesMin || !h.isDistant(h.shuffled[0]) {
		return
	}
	for _, other := range h.shuffled {
		if h.isEligible(other) && h.distances[other].samples > 0 && !h.isDistant(other) {
			h.shuffled, h.returnAt = withFirst(h.shuffled, other), leaseClock()
			return
		}
	}
}

// noteDelay records how long a heartbeat took with all its attempts, or how late a poll ended.
func (h *home) noteDelay(delay time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if delay > 3*h.distances[h.shuffled[0]].fastest+queueMargin {
		h.noteTrouble()
	}
}

func (h *home) isDistant(e *endpoint) bool {
	for other, d := range h.distances {
		if h.isEligible(other) && d.samples > 0 && h.distances[e].fastest > 2*d.fastest+nearMargin {
			return true
		}
	}
	return false
}
