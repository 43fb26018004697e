package callsign

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"
)

const (
	// patience is the silence after which a request also goes to the next endpoint.
	patience = 200 * time.Millisecond
	// responseMax is the silence that counts as a failure, even if the caller ends the request.
	responseMax = time.Second
	// repeatMax is half of the time for which a cluster remembers an Idempotency-Key.
	repeatMax = 5 * time.Minute
	// writeAgainMin is the time that another round of a write needs. An attempt that the deadline
	// interrupts would turn "unavailable" into "unknown".
	writeAgainMin = 100 * time.Millisecond
)

// request is safe to send any number of times: it has no effect, or it has a key.
type request struct {
	method, path string
	lane         lane
	query        url.Values
	header       map[string]string
	body         []byte
	key          string              // Idempotency-Key; empty unless this is a write
	hold         time.Duration       // how long a replica may wait before it responds
	accept       func(*attempt) bool // decodes a success; false if it is not one of callsign
	// needsUpgrade marks a route that older clusters lack. If a replica says so, and no other one
	// decides the request in the same round, it is refused with errNeedsUpgrade.
	needsUpgrade bool
}

var errNeedsUpgrade = RefusedError{
	Status: http.StatusServiceUnavailable, Code: "upgrade_in_progress",
	Message: "this request requires that all replicas run a newer release",
}

// object is a JSON object in a request.
type object = map[string]any

func newWrite(method, path string, query url.Values, body object, accept func(*attempt) bool) *request {
	r := &request{method: method, path: path, query: query, accept: accept, key: randomKey()}
	if body != nil {
		r.body, _ = json.Marshal(body) // strings, numbers and booleans cannot fail
	}
	return r
}

// withWait returns a copy of r that asks the replica to wait.
func (r *request) withWait(hold time.Duration) *request {
	held := *r
	held.query = url.Values{"wait": {decimal(uint64(hold / time.Second))}}
	for name, values := range r.query {
		held.query[name] = values
	}
	return &held
}

// into returns an accept function that decodes the body into *v and then calls valid.
func into[T any](v *T, valid func() bool) func(*attempt) bool {
	return func(a *attempt) bool {
		*v = *new(T)
		if a.status/100 != 2 {
			return false
		}
		if err := json.Unmarshal(a.body, v); err != nil {
			return false
		}
		return valid()
	}
}

// notTried stands for the last attempt at an endpoint that has had none. It is never modified.
var notTried attempt

// call has the attempts of one request. At most one runs at each endpoint.
type call struct {
	t       *transport
	r       *request
	began   time.Duration
	results chan *attempt
	running []bool     // for each endpoint
	pending int        // attempts that run
	last    []*attempt // for each endpoint

	lost     bool // an attempt may have had an effect
	admitted bool // a replica has accepted the token
	tooOld   bool // a replica lacks the route
	decision *attempt
}

// do sends r until a replica decides it. It also returns the attempt if that is a refusal. No
// goroutine of the request outlives it.
func (t *transport) do(ctx context.Context, r *request) (attempt, error) {
	r.hold = (r.hold + time.Second - 1).Truncate(time.Second) // replicas take whole seconds
	ctx, cancel := t.limit(ctx, r.hold)
	defer cancel()
	n := len(t.endpoints)
	c := &call{t: t, r: r, began: leaseClock(), results: make(chan *attempt, n),
		running: make([]bool, n), last: make([]*attempt, n)}
	for i := range c.last {
		c.last[i] = &notTried
	}
	if err := t.enter(ctx, r.lane); err != nil {
		return attempt{}, err
	}
	defer t.leave(r.lane)
	first := t.first.Load()
	cause := c.begin(ctx, cancel, int(first))
	for c.pending > 0 {
		c.record(<-c.results)
	}
	if c.decision != nil {
		t.first.Store(int32(c.decision.endpoint))
		t.lastFailure.Store(nil)
		c.decision.uncertain = c.lost
		return *c.decision, c.decision.err
	}
	// Otherwise, requests with a short time limit might never get past the silent endpoints.
	t.first.CompareAndSwap(first, (first+1)%int32(n))
	return attempt{uncertain: c.lost}, c.failure(cause)
}

// begin makes the first attempt on this goroutine, because it decides most requests. If it takes
// too long, another goroutine makes the further ones meanwhile. begin ends all attempts with cancel,
// and returns the error that ctx had before.
func (c *call) begin(ctx context.Context, cancel context.CancelFunc, first int) (cause error) {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	c.running[first], c.pending = true, 1
	var finished sync.WaitGroup
	finished.Add(1)
	finish := func() {
		c.run(ctx, first)
		cause = ctx.Err()
		cancel()
		finished.Done()
	}
	timer := time.AfterFunc(c.patience(ctx), finish)
	a := c.t.try(ctx, first, c.r, c.r.hold)
	if timer.Stop() {
		c.record(&a)
		finish()
	} else {
		c.results <- &a
	}
	finished.Wait()
	return cause
}

// patience returns how long an attempt runs before the next one begins.
func (c *call) patience(ctx context.Context) time.Duration {
	if c.r.hold == 0 {
		return patience
	}
	deadline, _ := ctx.Deadline()
	return time.Until(deadline) // the probe detects silence
}

// run makes rounds over the endpoints until the request is decided or cannot succeed. The attempt at
// the first endpoint has begun.
func (c *call) run(ctx context.Context, first int) {
	deadline, _ := ctx.Deadline()
	n := len(c.last)
	for round := 0; ; round++ {
		for i := 0; i < n; i++ {
			endpoint := (first + i) % n
			if ctx.Err() != nil || c.decision != nil || c.mustNotRepeat() {
				return
			}
			hasBegun := c.running[endpoint] || (round == 0 && i == 0)
			if !hasBegun {
				c.start(ctx, endpoint)
				c.collect(ctx, c.patience(ctx), func() bool { return !c.running[endpoint] })
			}
		}
		if c.decision != nil || c.tooOld {
			return
		}
		pause := c.pause(round)
		if c.r.key != "" && time.Until(deadline) < pause+writeAgainMin {
			c.collect(ctx, time.Until(deadline), func() bool { return c.pending == 0 })
			return
		}
		c.collect(ctx, pause, c.isExhausted)
		if c.isExhausted() {
			return
		}
	}
}

func (c *call) start(ctx context.Context, endpoint int) {
	// Only the rest of the wait is requested. A claim without a wait would be another request with
	// the same key, so the minimum is a second.
	var hold time.Duration
	if c.r.hold > 0 {
		hold = c.r.hold - (leaseClock() - c.began).Truncate(time.Second)
		if hold < time.Second {
			hold = time.Second
		}
	}
	c.running[endpoint] = true
	c.pending++
	go func() {
		a := c.t.try(ctx, endpoint, c.r, hold)
		c.results <- &a
	}()
}

// collect records results for up to d, until the request is decided or enough returns true.
func (c *call) collect(ctx context.Context, d time.Duration, enough func() bool) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	for c.decision == nil && !enough() {
		select {
		case a := <-c.results:
			c.record(a)
		case <-timer.C:
			return
		case <-ctx.Done():
			return
		}
	}
}

func (c *call) record(a *attempt) {
	c.running[a.endpoint] = false
	c.pending--
	if c.decision != nil {
		c.lost = c.lost || a.verdict >= lost
		return
	}
	if c.r.needsUpgrade && (a.code == "upgrade_in_progress" || a.code == "route_not_found") {
		c.tooOld = true
	}
	if a.err == nil && !c.r.accept(a) {
		a.verdict, a.err = lost, fmt.Errorf("status %d, not a valid response of callsign", a.status)
		if c.r.key == "" {
			a.verdict = unreachable
		}
	}
	if a.verdict == decided {
		c.decision = a
	}
	c.lost = c.lost || a.verdict == lost || a.resent
	c.admitted = c.admitted || (a.verdict != denied && a.fromReplica())
	if a.verdict != decided && !a.cut {
		failure := c.t.endpoints[a.endpoint] + ": " + a.err.Error()
		c.t.lastFailure.Store(&failure)
	}
	// An attempt that was interrupted says less than the failure or the response before it.
	before := c.last[a.endpoint]
	if a.cut && before.err != nil {
		return
	}
	if a.status != 0 || before.status == 0 || a.verdict != lost {
		c.last[a.endpoint] = a
	}
}

// mustNotRepeat reports whether the cluster may have forgotten the key of an applied write.
func (c *call) mustNotRepeat() bool {
	return c.r.key != "" && (c.lost || c.pending > 0) && leaseClock()-c.began > repeatMax
}

// isExhausted reports whether all endpoints were tried, and none gives a reason for another round.
func (c *call) isExhausted() bool {
	for _, a := range c.last {
		if a.verdict > denied {
			return false
		}
	}
	return c.pending == 0 && !(c.lost && c.r.key != "")
}

// pause returns the time before the next round. Retry-After counts if every endpoint that can be
// reached demands it.
func (c *call) pause(round int) time.Duration {
	pause, demanded := backoff(round), time.Duration(-1)
	for _, a := range c.last {
		if d := a.retryAfter(); a.verdict > denied && (demanded < 0 || d < demanded) {
			demanded = d
		}
	}
	if demanded > pause {
		return demanded
	}
	return pause
}

// failure returns the error of a request that no replica has decided.
func (c *call) failure(cause error) error {
	if c.tooOld {
		refused := errNeedsUpgrade
		return &refused
	}
	kind := ErrUnavailable
	if c.lost && c.r.key != "" {
		kind = ErrUnknown
	}
	var reasons []string
	failed := c.r.hold == 0 && leaseClock()-c.began >= responseMax
	for i, a := range c.last {
		if a.verdict == denied && kind != ErrUnknown && !c.admitted && cause != context.Canceled {
			return a.err
		}
		if a.err != nil {
			reasons = append(reasons, c.t.endpoints[i]+": "+a.err.Error())
			failed = failed || !a.cut
		}
	}
	if len(reasons) == 0 {
		reasons = []string{fmt.Sprint(cause)}
	}
	detail := strings.Join(reasons, "; ") + c.t.credentials.explain()
	return &undecidedError{kind: kind, detail: detail, cause: cause, failed: failed}
}
