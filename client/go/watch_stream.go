package callsign

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"
)

const (
	// idleMax applies if a proxy has removed Callsign-Ping. A bookmark arrives at least every 10 s.
	idleMax = 15 * time.Second
	// beginMax is the time in which a replica begins or refuses a stream.
	beginMax = 4 * time.Second
	// returnMin is the shortest time for which a watch stays away from its home.
	returnMin = 10 * time.Second
	// spreadsMax limits the wait of a watch for the end of a congestion.
	spreadsMax = 4
)

var (
	errHomeIsBack = errors.New("the watch returns to its home")
	// errDismissed is the orderly end of a stream, as when its replica is stopped.
	errDismissed = errors.New("the replica ended the stream")
)

// run reads the stream of one endpoint after the other.
func (w *watcher) run(ctx context.Context) error {
	var denial error // since a replica last accepted the token
	denials := 0     // attempts since the first denial
	leave := w.attend(ctx)
	defer leave()
	w.reasons = map[*endpoint]error{}
	w.search = newSearch(w.t)
	defer w.search.stop()
	for {
		a := w.follow(ctx)
		switch {
		case ctx.Err() != nil:
			if a.err == errNoResponse && w.reasons[a.endpoint] == nil {
				w.reasons[a.endpoint] = a.err
			}
			return withCause(ctx, w.outage())
		case a.err == errHomeIsBack:
			w.search.reorder()
			w.search.prefer(a.endpoint) // in case the home fails
			w.search.prefer(w.t.home.endpoint())
			denial, denials, w.failures = nil, 0, 0
			continue
		case a.verdict == decided:
			w.health.set(dutyNames, a.err)
			return a.err
		case a.verdict == denied:
			denial = a.err
		case a.fromReplica(), a.status == http.StatusOK:
			denial, denials = nil, 0
		}
		if denial != nil {
			denials++
			if denials >= w.endpointCount() && !w.awaitsFirstResult() {
				w.health.set(dutyNames, denial)
				return denial
			}
		}
		w.noteFailure(ctx, a.endpoint, a.err)
		w.pauseAfter(ctx, a)
		if w.served && w.failures == 1 {
			w.search.reorder()
			w.search.postpone(a.endpoint)
		}
	}
}

// attend lets the client notice a move, both before the first stream and until leave is called.
func (w *watcher) attend(ctx context.Context) (leave func()) {
	ctx, cancel := w.t.limit(ctx, 0)
	defer cancel()
	w.t.surveyor.catchUp(ctx, leaseClock())
	return w.t.surveyor.attend(func() {})
}

func (w *watcher) endpointCount() int { return len(w.t.roster().all) }

// awaitsFirstResult reports whether an attempt runs at an endpoint that has not failed yet.
func (w *watcher) awaitsFirstResult() bool {
	for e := range w.search.running {
		if w.reasons[e] == nil {
			return true
		}
	}
	return false
}

// pauseAfter waits between a failure and the next attempt.
func (w *watcher) pauseAfter(ctx context.Context, a attempt) {
	if w.search.awaited != nil { // the next attempt has already begun
		return
	}
	n := w.endpointCount()
	pause := backoff(w.failures / n)
	if free := n - len(w.search.running); free > 1 {
		pause /= time.Duration(free)
	}
	if n == 1 && a.retryAfter() > pause {
		pause = a.retryAfter()
	}
	sleep(ctx, pause)
	isUnreachable := a.endpoint.rank() != rankGiven && a.status == 0 && !a.endpoint.hasAccepted.Load()
	if isUnreachable { // that says nothing about the load of the cluster
		return
	}
	w.noteMove(a)
	if w.served && a.err != errNoHistory {
		w.yieldToSessions(ctx)
	}
}

// noteMove records whether the watch moves because of a planned stop. That holds until a stream
// breaks, an endpoint is silent, or all have failed.
func (w *watcher) noteMove(a attempt) {
	hasBroken := a.status == http.StatusOK && a.err != errNoHistory
	switch {
	case a.err == errDismissed:
		w.promptAttempts = w.endpointCount() + 1
	case hasBroken, a.err == errNoResponse:
		w.promptAttempts = 0
	case w.promptAttempts > 0:
		w.promptAttempts--
	}
}

// yieldToSessions lets the sessions of this client and of the crowd move first. They need that only
// after a failure, which has already cost them time. A long wait is reported as an outage.
func (w *watcher) yieldToSessions(ctx context.Context) {
	if w.promptAttempts > 0 {
		return
	}
	home := w.t.home
	began := leaseClock()
	limit := spreadsMax * home.spread()
	if w.failures == 1 {
		limit = max(limit, silenceMax/2)
	}
	pause := between(home.spread(), 2*home.spread())
	for round := 0; ; round++ {
		if leaseClock()+pause-began > silenceMax {
			w.reportOutage(ctx)
		}
		if !sleep(ctx, pause) || leaseClock()-began >= limit {
			return
		}
		if !home.isCongested() && home.heartbeats.Load() == 0 {
			return
		}
		pause = max(backoff(round), between(0, home.spread()))
	}
}

// awaitHome returns true when the home is ready and differs from the given endpoint, or false when
// ctx ends. The next stream uses the connection of the check.
func (w *watcher) awaitHome(ctx context.Context, e *endpoint) bool {
	r := &request{method: http.MethodGet, path: "/readyz", lane: laneProbe}
	r.accept = func(a *attempt) bool { return a.status == http.StatusOK }
	for sleep(ctx, between(returnMin, 3*returnMin)) {
		if w.t.surveyor.hasForeign.Load() { // the home may be ready in another cluster
			continue
		}
		home := w.t.home.endpoint()
		if home != e && !w.t.home.isCongested() && w.t.doOnce(ctx, home, r) == nil {
			return true
		}
	}
	return false
}

// noteFailure reports an outage once every endpoint has failed.
func (w *watcher) noteFailure(ctx context.Context, e *endpoint, err error) {
	for other := range w.reasons {
		if other.rank() == rankDropped {
			delete(w.reasons, other)
		}
	}
	w.reasons[e] = err
	w.failures++
	if w.failures > w.endpointCount() && !w.awaitsFirstResult() {
		w.reportOutage(ctx)
	}
}

func (w *watcher) reportOutage(ctx context.Context) {
	outage := w.outage()
	w.health.set(dutyNames, outage)
	if !w.offline {
		w.offline = true
		w.report(ctx, Event{Kind: EventDisconnected, Err: outage})
	}
}

// noteStream ends an outage.
func (w *watcher) noteStream(ctx context.Context) {
	w.served, w.reasons = true, map[*endpoint]error{}
	if w.offline {
		w.offline = false
		w.health.set(dutyNames, nil)
		w.report(ctx, Event{Kind: EventReconnected})
	}
}

// outage describes the failures since a stream last began. It is nil if there are none.
func (w *watcher) outage() error {
	var reasons []string
	for e, err := range w.reasons {
		reasons = append(reasons, e.name+": "+err.Error())
	}
	slices.Sort(reasons)
	if len(reasons) == 0 {
		return nil
	}
	return &undecidedError{kind: ErrUnavailable, detail: strings.Join(reasons, "; ") + w.t.credentials.explain()}
}

// beginLimit returns how long an endpoint may take to begin its stream. It doubles after each pass
// over all endpoints, which may only be slow. That is likely after the failure of a replica.
func (w *watcher) beginLimit() time.Duration {
	n := w.endpointCount()
	doublings := w.failures / n
	if w.served {
		doublings += 2
	}
	if n > 1 && doublings < 4 {
		return 2 * patience << doublings
	}
	return beginMax
}

// follow reads the next stream until it ends, unless an attempt fails first. The result always has an error.
func (w *watcher) follow(ctx context.Context) attempt {
	r := &request{
		method: http.MethodGet, path: "/api/watch", query: w.query, lane: laneStream,
		header: map[string]string{"Callsign-Ping": "1", "Callsign-Names-Only": "1"},
	}
	if w.era.isOver.Load() {
		w.search.stop() // its attempts have a position of the former cluster
		w.era = w.t.era()
		w.resumable = false
	}
	w.partial, w.listing = nil, nil
	if w.resumable {
		r.header["Last-Event-ID"], r.header["Callsign-Mark"] = decimal(w.revision), w.mark
	} else {
		w.beginListing()
	}
	o := w.search.next(ctx, r, w.beginLimit()+w.t.home.spread())
	defer o.close()
	if o.stream == nil {
		if err := missingFeature(o.code); err != nil {
			o.verdict, o.err = denied, err // another replica may have it
		}
		return o.attempt
	}
	w.noteStream(ctx)
	o.err = w.readStream(ctx, o)
	w.search.needsHistory = o.err == errNoHistory
	return o.attempt
}

// readStream returns why a stream has ended.
func (w *watcher) readStream(ctx context.Context, o *opening) error {
	e, resp := o.endpoint, o.stream
	silence := time.AfterFunc(idleMax, o.cancel)
	defer silence.Stop()
	stop := context.AfterFunc(w.era.replaced, o.cancel)
	defer stop()
	body := &timedReader{r: resp.Body, timer: silence, limit: idleMax}
	if resp.Header.Get("Callsign-Ping") != "" {
		body.limit = silenceMax
	}
	var isHomeBack bool
	homing := spawn(o.ctx, func(ctx context.Context) {
		isHomeBack = w.awaitHome(ctx, e)
		o.cancel()
	})
	err := w.readEvents(ctx, e, body)
	wasSilent := o.ctx.Err() != nil && ctx.Err() == nil
	homing.stop()
	if w.era.isOver.Load() {
		return errMoved
	}
	if !isHomeBack && ctx.Err() == nil {
		resp.Body.(*responseBody).demoteSender()
	}
	if isHomeBack {
		err = errHomeIsBack
	} else if wasSilent {
		w.t.distrust(ctx, e, body.limit)
	}
	return err
}

// readEvents parses a text/event-stream. An event counts only when its empty line has arrived.
func (w *watcher) readEvents(ctx context.Context, from *endpoint, body io.Reader) error {
	var kind, id string
	var data []byte
	lines := bufio.NewScanner(body)
	for lines.Scan() {
		line := lines.Bytes()
		if string(line) == "event: put" { // begins each name of a listing
			kind = "put"
			continue
		}
		if len(line) == 0 {
			if err := w.dispatch(ctx, from, kind, data, id); err != nil {
				return err
			}
			kind, data, id = "", data[:0], ""
			continue
		}
		field, value, _ := bytes.Cut(line, []byte(":"))
		value = bytes.TrimPrefix(value, []byte(" "))
		switch {
		case string(field) == "event":
			kind = string(value)
		case string(field) == "data" && len(data) < bodyBytesMax:
			data = append(data, value...)
			data = append(data, '\n')
		case string(field) == "id":
			id = string(value)
		}
	}
	if err := lines.Err(); err != nil {
		return fmt.Errorf("the stream is silent or broken: %w", err)
	}
	return errDismissed
}

// dispatch processes an event or a ping, if it comes from the own cluster.
func (w *watcher) dispatch(ctx context.Context, from *endpoint, kind string, data []byte, id string) error {
	if w.era.isOver.Load() {
		return errMoved
	}
	if kind != "members" {
		w.t.surveyor.noteOwn()
		return w.onEvent(ctx, kind, data, id)
	}
	err := w.t.learn(from, string(data))
	if err != nil {
		w.resumable = false // the earlier events were of that cluster too
	}
	return err
}

// timedReader runs a timer during each read, so that a slow handler does not count as silence.
type timedReader struct {
	r     io.Reader
	timer *time.Timer
	limit time.Duration
}

func (t *timedReader) Read(p []byte) (int, error) {
	t.timer.Reset(t.limit)
	defer t.timer.Stop()
	return t.r.Read(p)
}
