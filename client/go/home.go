package callsign

import (
	"sync"
	"sync/atomic"
	"time"
)

const (
	// nearMargin is added to twice the response time of the nearest endpoint. A slower one is distant.
	nearMargin = 20 * time.Millisecond
	samplesMin = 3 // responses of the home before its distance is judged
	surveysMax = 2 // heartbeats that go to another endpoint only to measure it
)

// home chooses the endpoint for the sessions and watches of a client, so that many clients spread
// over the replicas that are near.
type home struct {
	heartbeats atomic.Int32 // in flight
	crowd

	mu        sync.Mutex
	shuffled  []int         // all endpoints; the first is the home. Replaced, never modified.
	current   int           // the home, or the endpoint that stands in for it
	returnAt  time.Duration // on leaseClock: when the home is tried again; 0 if not yet drawn
	distances []distance    // for each endpoint
}

type distance struct {
	fastest          time.Duration
	samples, surveys int
}

func newHome(endpoints int) *home {
	shuffled := make([]int, endpoints)
	for i := range shuffled {
		j := random() % uint64(i+1)
		shuffled[i] = shuffled[j]
		shuffled[j] = i
	}
	return &home{shuffled: shuffled, current: shuffled[0], distances: make([]distance, endpoints)}
}

func (h *home) endpoint() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.shuffled[0]
}

// order returns all endpoints, beginning with the one in use.
func (h *home) order() []int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return withFirst(h.shuffled, h.current)
}

// heartbeatOrder is order, but at times begins with the home in order to return to it, or with
// another endpoint in order to measure it.
func (h *home) heartbeatOrder(ttl time.Duration) (order []int, isSurvey bool) {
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
		if h.distances[other].surveys < surveysMax {
			h.distances[other].surveys++
			return withFirst(order, other), true
		}
	}
	return order, false
}

// use makes an endpoint the current one, and returns the former one.
func (h *home) use(endpoint int) (former int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	former, h.current = h.current, endpoint
	return former
}

// pass replaces an endpoint that has not responded by the next one.
func (h *home) pass(failed int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for i, endpoint := range h.shuffled {
		if endpoint == failed && endpoint == h.current {
			h.current = h.shuffled[(i+1)%len(h.shuffled)]
		}
	}
}

// measure records a response time, and replaces a home that is distant.
func (h *home) measure(endpoint int, took time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	d := &h.distances[endpoint]
	if d.samples == 0 || took < d.fastest {
		d.fastest = took
	}
	d.samples++
	if h.distances[h.shuffled[0]].samples < samplesMin || !h.isDistant(h.shuffled[0]) {
		return
	}
	for _, other := range h.shuffled {
		if h.distances[other].samples > 0 && !h.isDistant(other) {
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

func (h *home) isDistant(endpoint int) bool {
	for _, other := range h.distances {
		if other.samples > 0 && h.distances[endpoint].fastest > 2*other.fastest+nearMargin {
			return true
		}
	}
	return false
}

// withFirst returns a copy of order that begins with the given endpoint.
func withFirst(order []int, first int) []int {
	result := append(make([]int, 0, len(order)), first)
	for _, endpoint := range order {
		if endpoint != first {
			result = append(result, endpoint)
		}
	}
	return result
}
