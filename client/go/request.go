package callsign

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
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
	// pendingMax is the number of running attempts at which no endpoint gets a second one.
	pendingMax = 12
	// ownPendingMax is the same for an endpoint with a schedule of its own.
	ownPendingMax = 4
)

// request is safe to send any number of times: it has no effect, or it has a key.
type request struct {
	method, path string
	lane         lane
	query        url.Values
	header       map[string]string
	body         []byte
	isRaw        bool                // the body is a value, not JSON
	key          string              // Idempotency-Key; empty unless this is a write
	serial       *serial             // nil unless it may change something
	stamp        stamp               // of the attempt; set by call.try
	sequence     uint64              // Callsign-Sequence; 0 unless this is a guarded change
	guardedIn    *era                // of the lock of a guarded change, which is sent in no later one
	beganIn      *era                // set by do
	hold         time.Duration       // how long a replica may wait before it responds
	accept       func(*attempt) bool // decodes a success; false if it is not one of callsign
	// lease is the last renewal of the lease that depends on this request, or empty. It sets the pace of
	// the attempts.
	lease       renewal
	isHeartbeat bool
	// isOptional ends the request with its first failed attempt, because the caller has another way.
	// A write still waits for the attempts that run.
	isOptional bool
	brake      *brake // of a shared write; nil otherwise
}

// object is a JSON object in a request.
type object = map[string]any

func newWrite(method, path string, query url.Values, body object, accept func(*attempt) bool) *request {
	r := &request{method: method, path: path, query: query, accept: accept, key: randomKey(), serial: &serial{}}
	if body != nil {
		r.body, _ = json.Marshal(body) // strings, numbers and booleans cannot fail
	}
	return r
}

// isStranded reports whether r is a write that began before a move. The new cluster does not know its key.
func (r *request) isStranded() bool {
	return r.key != "" && r.beganIn != nil && r.beganIn.isOver.Load()
}

// withWait returns a copy of r that asks the replica to wait.
func (r *request) withWait(hold time.Duration) *request {
	held := *r
	held.hold = hold
	held.query = url.Values{"wait": {decimal(uint64(hold / time.Second))}}
	maps.Copy(held.query, r.query)
	return &held
}

// into returns an accept function that decodes the body into *v and then calls valid.
func into[T any](v *T, valid func() bool) func(*attempt) bool {
	return func(a *attempt) bool {
		*v = *new(T)
		if a.status/100 != 2 {
			return false
		}
		if err := decode(a.body, v); err != nil {
			return false
		}
		return valid()
	}
}

// notTried stands for the last attempt at an endpoint that has had none. It is never modified.
var notTried attempt

// schedule times the further attempts at silent endpoints. The given members of a call share one. Each
// other endpoint has its own, so that an unreachable one takes no turn from the others.
type schedule struct {
	pending  int           // attempts that run
	silences int           // intervals that have passed without a decision
	repeatAt time.Duration // on leaseClock: when a silent endpoint gets another attempt
}

// station is an endpoint within one call.
type station struct {
	*endpoint
	schedule *schedule
	running  int // attempts
	last     *attempt
}

// call has the attempts of one request.
type call struct {
	t       *transport
	r       *request
	began   time.Duration
	results chan *attempt
	pending int // attempts that run

	roster   *roster   // from which the stations were made
	stations []station // in the order of their attempts
	shared   schedule  // of the given members
	isTrial  bool      // the first endpoint is only being measured

	lost     bool  // an attempt may have had an effect
	admitted bool  // a replica has accepted the token
	tooOld   error // the refusal, if a replica lacks a feature
	decision *attempt
}

// do sends r until a replica decides it. It also returns the attempt if that is a refusal. Only
// the opening of a connection outlives it.
func (t *transport) do(ctx context.Context, r *request) (attempt, error) {
	r.hold = (r.hold + time.Second - 1).Truncate(time.Second) // replicas take whole seconds
	ctx, cancel := t.limit(ctx, r.hold)
	defer cancel()
	defer t.finishClose(t.background.context())
	c := &call{t: t, r: r, began: leaseClock(), results: make(chan *attempt, pendingMax)}
	if !c.isPaced() {
		t.surveyor.catchUp(ctx, c.began)
	}
	if err := t.enter(ctx, r.lane); err != nil {
		return attempt{}, err
	}
	defer t.leave(r.lane)
	if r.serial != nil {
		t.writer.begin(r.serial, r.key != "")
	}
	first, cause := c.runInEra(ctx)
	for r.isStranded() && c.decision == nil && !c.lost { // it has had no effect in the former cluster
		first, cause = c.runInEra(ctx)
	}
	if r.key != "" {
		t.writer.end(r.serial, c.lost, c.hasKeptResult())
	}
	if c.decision != nil && c.decision.verdict != decided {
		c.decision.uncertain = c.lost
		return *c.decision, c.decision.err
	}
	hasSucceeded := c.decision != nil && c.decision.err == nil
	if r.isStranded() && c.lost && !hasSucceeded { // the former cluster may have applied it
		return attempt{uncertain: true}, &undecidedError{kind: ErrUnknown, detail: errMoved.Error(), cause: cause, failed: true}
	}
	if c.decision != nil {
		c.preferDecider()
		t.lastFailure.Store(nil)
		c.decision.uncertain = c.lost
		return *c.decision, c.decision.err
	}
	// Otherwise, requests with a short time limit might never get past the silent endpoints.
	t.first.CompareAndSwap(first, successor(t.roster().all, first))
	if r.lane.keepsLease() && cause != context.Canceled {
		t.home.pass(first)
	}
	return attempt{uncertain: c.lost}, c.failure(cause)
}

// hasKeptResult reports whether the key of a write makes the cluster ignore its other copies.
func (c *call) hasKeptResult() bool {
	return c.decision != nil && c.decision.verdict == decided && !c.r.isStranded()
}

// runInEra makes attempts, and waits for their end. A move ends those of a write.
func (c *call) runInEra(ctx context.Context) (first *endpoint, cause error) {
	c.r.beganIn = c.t.era()
	c.chooseOrder()
	first = c.stations[0].endpoint
	cause = c.begin(ctx)
	for c.pending > 0 {
		c.record(<-c.results)
	}
	return first, cause
}

// doOnce makes a single attempt of a request without an effect.
func (t *transport) doOnce(ctx context.Context, e *endpoint, r *request) error {
	ctx, cancel := t.limit(ctx, r.hold)
	defer cancel()
	defer t.finishClose(t.background.context())
	a := t.try(ctx, e, r, r.hold)
	if a.err == nil && !r.accept(&a) {
		return invalidResponse(a.status)
	}
	return a.err
}

func invalidResponse(status int) error {
	return fmt.Errorf("status %d, not a valid response of callsign", status)
}

func (c *call) chooseOrder() {
	c.roster = c.t.roster()
	var order []*endpoint
	switch {
	case c.r.isHeartbeat:
		order, c.isTrial = c.t.home.heartbeatOrder(c.r.lease.ttl)
	case c.r.lane.keepsLease():
		order = c.t.home.order()
	default:
		order = c.roster.from(c.t.first.Load())
	}
	c.stations = make([]station, len(order))
	for i, e := range order {
		c.stations[i] = c.newStation(e)
	}
}

func (c *call) newStation(e *endpoint) station {
	if e.rank() == rankGiven {
		return station{endpoint: e, schedule: &c.shared, last: &notTried}
	}
	return station{endpoint: e, schedule: &schedule{}, last: &notTried}
}

func (c *call) stationOf(e *endpoint) *station {
	for i := range c.stations {
		if c.stations[i].endpoint == e {
			return &c.stations[i]
		}
	}
	return nil
}

// followRoster adopts the endpoints that the client has now. A dropped one stays while it has attempts.
func (c *call) followRoster() {
	if c.roster == c.t.roster() {
		return
	}
	c.roster = c.t.roster()
	_, c.stations = partition(c.stations, func(s station) bool { return s.rank() == rankDropped && s.running == 0 })
	for _, e := range c.roster.all {
		if c.stationOf(e) == nil {
			c.stations = append(c.stations, c.newStation(e))
		}
	}
}

// preferDecider lets later requests begin at the endpoint that has decided. Ordinary requests follow
// the leases, and so share their connections, unless they have an endpoint of their own.
func (c *call) preferDecider() {
	t, e := c.t, c.decision.endpoint
	hadDecided := t.hasDecided.Swap(true)
	if e.hasLeft() {
		return
	}
	if !hadDecided || !c.r.lane.keepsLease() {
		t.first.Store(e)
	}
	if !c.r.lane.keepsLease() {
		return
	}
	t.home.measure(e, leaseClock()-c.decision.sent)
	if !c.isTrial {
		former := t.home.use(e)
		t.first.CompareAndSwap(former, e)
	}
}

// begin makes the first attempt on this goroutine, because it decides most requests. If it takes
// too long, another goroutine makes the further ones meanwhile. begin cancels all attempts,
// and returns the error that ctx had before.
func (c *call) begin(ctx context.Context) (cause error) {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	ctx, cancel := context.WithCancel(ctx)
	first := &c.stations[0]
	c.count(first, 1)
	first.schedule.repeatAt = leaseClock() + c.interval(first.schedule)
	wait := c.patience(ctx, first)
	var rest time.Duration
	if first.isDoubtful() {
		rest = max(wait-c.t.headStart(), 0)
	}
	var finished sync.WaitGroup
	finished.Add(1)
	finish := func() {
		c.awaitRest(ctx, first, rest)
		c.run(ctx)
		cause = ctx.Err()
		cancel()
		finished.Done()
	}
	timer := time.AfterFunc(wait-rest, finish)
	a := c.try(ctx, first.endpoint, c.r)
	if timer.Stop() {
		c.record(&a)
		finish()
	} else {
		go func() { c.results <- &a }() // the channel may be full, and run may have ended
	}
	finished.Wait()
	return cause
}

// patience returns how long an attempt runs before one at the next endpoint begins.
func (c *call) patience(ctx context.Context, s *station) time.Duration {
	if c.isPaced() {
		return c.interval(s.schedule)
	}
	deadline, _ := ctx.Deadline()
	if c.r.hold == 0 && c.t.home.isCongested() {
		return max(patience, min(c.t.home.spread(), time.Until(deadline)/2))
	}
	if c.r.hold == 0 {
		return patience
	}
	return time.Until(deadline) // the probe detects silence
}

func (c *call) isPaced() bool { return c.r.lease.ttl != 0 }

// headStart returns how long an attempt runs alone at an endpoint that may be unreachable.
func (t *transport) headStart() time.Duration {
	return t.roster().share(max(headStartsTotal, t.home.spread()/4))
}

// isWorthWaitingFor reports whether an endpoint gets as much time as a given one after its head start.
// A crowd cannot afford a handshake with each member, and a held request is silent on purpose.
func (t *transport) isWorthWaitingFor(e *endpoint, r *request) bool {
	isReachable := e.rank() == rankLearned && e.hasAccepted.Load()
	return isReachable && (t.home.spread() > 0 || r.hold > 0)
}

// mayBeBalanced reports whether there are too few endpoints for each to be one replica. Learned ones
// count only in a crowd, because they would slow the attempts at the given ones.
func (t *transport) mayBeBalanced() bool {
	r := t.roster()
	if t.home.spread() > 0 {
		return r.given+r.learned < 3
	}
	return r.given < 3
}

// extraPatience returns how much longer a lease waits for a response, because it is one of many.
// Behind a balancer, it needs that time for further attempts.
func (t *transport) extraPatience() time.Duration {
	if t.mayBeBalanced() {
		return 0
	}
	return t.home.spread() / 2
}

// interval returns the silence after which the request takes another connection. It grows, because
// the replicas may only be slow. For a lease, it shrinks again as the time runs out.
func (c *call) interval(s *schedule) time.Duration {
	const doublingsMax = 4
	growth := time.Duration(1 << doublingsMax)
	if s.silences < doublingsMax {
		growth = 1 << s.silences
	}
	if !c.isPaced() {
		// A program with a long time limit expects slow responses.
		d := growth * min(max(c.t.timeout/5, responseMax), 5*responseMax)
		return between(d, d*3/2)
	}
	lease := c.r.lease
	d := min(lease.ttl/10, responseMax)
	d = min(d, c.t.timeout/4)
	d = growth * max(d, min(2*lease.took, 2*d))
	d += c.t.extraPatience()
	left := lease.stopAt() - leaseClock()
	if left < 0 {
		left = lease.end() - leaseClock()
	}
	share := left / 2
	if c.t.mayBeBalanced() {
		share = left / 4 // each new connection may reach the same frozen replica
	}
	if left > 0 {
		d = min(d, max(share, lease.ttl/50))
	}
	d = max(d, min(c.t.extraPatience(), lease.ttl/5))
	return between(d*3/4, d*5/4)
}

// run makes rounds over the endpoints until the request is decided or cannot succeed. The attempt at
// the first endpoint has begun.
func (c *call) run(ctx context.Context) {
	deadline, _ := ctx.Deadline()
	c.awaitElection(ctx)
	for round := 0; ; round++ {
		for i := range c.stations {
			if ctx.Err() != nil || c.decision != nil || c.mustNotRepeat() || c.r.isStranded() {
				return
			}
			if c.r.brake.isApplied() {
				c.collect(ctx, time.Until(deadline), func() bool { return c.pending == 0 })
				return
			}
			if round > 0 || i > 0 {
				c.visit(ctx, &c.stations[i])
			}
		}
		if c.decision != nil || c.tooOld != nil {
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
		c.followRoster()
	}
}

// awaitElection keeps a lease at a replica without a leader for one interval. The others probably
// have none either, and each would cost a handshake.
func (c *call) awaitElection(ctx context.Context) {
	first := &c.stations[0]
	for c.isPaced() && c.pending == 0 && first.last.code == "no_leader" && !first.hasLeft() {
		pause := backoff(2) + between(0, c.t.home.spread()/3)
		if leaseClock()+pause >= first.schedule.repeatAt || !sleep(ctx, pause) {
			return
		}
		c.start(ctx, first)
		c.collect(ctx, first.schedule.repeatAt-leaseClock(), func() bool { return c.pending == 0 })
	}
}

// visit makes an attempt at an endpoint, unless one runs there and it is too early for another.
func (c *call) visit(ctx context.Context, s *station) {
	if s.rank() == rankDropped {
		return
	}
	isDue := leaseClock() >= s.schedule.repeatAt
	isRepeat := s.running > 0
	if isRepeat && !(isDue && c.mayRepeat(s) && c.hasFewestAttempts(s)) {
		return
	}
	// Behind a balancer, the open connections may lead to a replica that is cut off.
	isStuck := isDue && c.isPaced() && c.t.mayBeBalanced() && s.last.status >= 500
	if isStuck {
		c.t.distrust(ctx, s.endpoint, 0)
	} else if isRepeat {
		c.t.distrust(ctx, s.endpoint, leaseClock()-c.began)
	}
	isNew := c.isPaced() && s.last == &notTried
	followsSilence := s.schedule.pending > 0 || (s.schedule != &c.shared && c.pending > 0)
	if isRepeat || isStuck || (isNew && followsSilence) {
		s.schedule.silences++
	}
	if isRepeat || isStuck || isNew || (isDue && s.schedule.pending == 0) {
		s.schedule.repeatAt = leaseClock() + c.interval(s.schedule)
	}
	c.start(ctx, s)
	if !isRepeat {
		c.await(ctx, s)
	}
}

// await lets a new attempt run alone.
func (c *call) await(ctx context.Context, s *station) {
	wait := c.patience(ctx, s)
	var rest time.Duration
	if s.rank() != rankGiven {
		rest = max(wait-c.t.headStart(), 0)
	}
	c.collect(ctx, wait-rest, func() bool { return s.running == 0 })
	c.awaitRest(ctx, s, rest)
}

// awaitRest continues to wait after a head start, if the endpoint is worth it.
func (c *call) awaitRest(ctx context.Context, s *station, rest time.Duration) {
	if rest > 0 && c.t.isWorthWaitingFor(s.endpoint, c.r) {
		c.collect(ctx, rest, func() bool { return s.running == 0 })
	}
}

// mayRepeat reports whether a silent endpoint may get another attempt. In a crowded lane, that would
// only take the connection of another request.
func (c *call) mayRepeat(s *station) bool {
	if s.running == 0 || s.rank() == rankDropped {
		return false
	}
	if c.t.extraPatience() > 0 && c.t.home.isCongested() {
		return false
	}
	limit := ownPendingMax
	if s.schedule == &c.shared {
		limit = pendingMax
	}
	isCrowded := 2*len(c.t.running[c.r.lane]) > laneWidth[c.r.lane]
	return c.r.hold == 0 && s.schedule.pending < limit && !isCrowded
}

// hasFewestAttempts lets the silent endpoints of a schedule take turns.
func (c *call) hasFewestAttempts(s *station) bool {
	for _, other := range c.stations {
		if other.schedule == s.schedule && other.running > 0 && other.running < s.running {
			return false
		}
	}
	return true
}

// count records that an attempt begins (1) or ends (-1).
func (c *call) count(s *station, change int) {
	s.running += change
	s.schedule.pending += change
	c.pending += change
}

// holdLeft returns the rest of the wait. A claim without a wait would be another request with the same
// key, so the minimum is a second.
func (c *call) holdLeft() time.Duration {
	if c.r.hold == 0 {
		return 0
	}
	return max(c.r.hold-(leaseClock()-c.began).Truncate(time.Second), time.Second)
}

func (c *call) start(ctx context.Context, s *station) {
	r := *c.r
	if c.isPaced() && s.running > 0 {
		r.lane = laneSession // silent attempts may fill laneLease
	}
	c.count(s, 1)
	go func() {
		a := c.try(ctx, s.endpoint, &r)
		c.results <- &a
	}()
}

// try makes an attempt. If the floor has passed its number meanwhile, it continues with a new one.
func (c *call) try(ctx context.Context, e *endpoint, r *request) attempt {
	if r.serial == nil {
		return c.t.try(ctx, e, r, c.holdLeft())
	}
	stamped, resent := *r, false
	stamped.stamp, _ = c.t.writer.stamp(r.serial, 0)
	for {
		a := c.t.try(ctx, e, &stamped, c.holdLeft())
		a.resent = a.resent || resent
		if !isSuperseded(a.err) {
			return a
		}
		next, hasNumber := c.t.writer.stamp(r.serial, stamped.stamp.number)
		if !hasNumber {
			return a
		}
		stamped.stamp, resent = next, a.resent
	}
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
	s := c.stationOf(a.endpoint)
	c.count(s, -1)
	if c.decision != nil {
		c.lost = c.lost || a.verdict >= lost || a.resent
		return
	}
	if err := missingFeature(a.code); err != nil {
		c.tooOld = err
	}
	if a.err == nil && !c.r.accept(a) {
		a.verdict, a.err = lost, invalidResponse(a.status)
		if c.r.key == "" {
			a.verdict = unreachable
		}
	}
	// Ending a write while another attempt runs would make its outcome unknown.
	givesUp := c.r.isOptional && !a.cut && (c.r.key == "" || c.pending == 0)
	if a.verdict == decided || givesUp {
		c.decision = a
	} else if c.r.brake != nil && a.concernsRequest() {
		c.r.brake.apply() // on a long round trip, another attempt would always run
	}
	c.lost = c.lost || a.verdict == lost || a.resent
	c.admitted = c.admitted || (a.verdict != denied && a.fromReplica())
	if a.verdict != decided && !a.cut {
		failure := s.name + ": " + a.err.Error()
		c.t.lastFailure.Store(&failure)
	}
	// An attempt that was interrupted says less than the failure or the response before it.
	before := s.last
	if a.cut && before.err != nil {
		return
	}
	if a.status != 0 || before.status == 0 || a.verdict != lost {
		s.last = a
	}
}

// mustNotRepeat reports whether the cluster may have forgotten the key of an applied write.
func (c *call) mustNotRepeat() bool {
	return c.r.key != "" && (c.lost || c.pending > 0) && leaseClock()-c.began > repeatMax
}

// isExhausted reports whether all endpoints were tried, and none gives a reason for another round.
func (c *call) isExhausted() bool {
	if c.roster != c.t.roster() {
		return false
	}
	for _, s := range c.stations {
		// The attempts at several members behind a firewall might never end together.
		staysUnreachable := s.rank() != rankGiven && s.last.err != nil && !s.hasAccepted.Load()
		if s.last.verdict > denied || (s.running > 0 && !staysUnreachable) {
			return false
		}
	}
	return !c.lost || c.r.key == ""
}

// pause returns the time before the next round. Retry-After counts if every endpoint that can be
// reached demands it.
func (c *call) pause(round int) time.Duration {
	pause, demanded := backoff(round), time.Duration(-1)
	if c.isPaced() {
		pause = min(pause, c.interval(&c.shared))
	}
	for i := range c.stations {
		s := &c.stations[i]
		if c.mayRepeat(s) {
			pause = min(pause, s.schedule.repeatAt-leaseClock())
		}
		if d := s.last.retryAfter(); s.last.verdict > denied && (demanded < 0 || d < demanded) {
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
	mayHaveEffect := c.lost && c.r.key != ""
	if c.tooOld != nil && !mayHaveEffect {
		return c.tooOld
	}
	kind := ErrUnavailable
	if mayHaveEffect {
		kind = ErrUnknown
	}
	var reasons []string
	failed := c.r.hold == 0 && leaseClock()-c.began >= responseMax
	for _, s := range c.stations {
		a := s.last
		if a.verdict == denied && kind != ErrUnknown && !c.admitted && cause != context.Canceled {
			return a.err
		}
		if a.err != nil {
			reasons = append(reasons, s.name+": "+a.err.Error())
			failed = failed || !a.cut
		}
	}
	if len(reasons) == 0 {
		reasons = []string{fmt.Sprint(cause)}
	}
	detail := strings.Join(reasons, "; ") + c.t.credentials.explain()
	return &undecidedError{kind: kind, detail: detail, cause: cause, failed: failed}
}
