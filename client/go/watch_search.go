package callsign

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"time"
)

// opening is the result of an attempt to begin a stream.
type opening struct {
	attempt
	stream *http.Response  // nil after a failure
	ctx    context.Context // of the stream
	cancel context.CancelFunc
}

func (o *opening) close() {
	if o.stream != nil {
		o.stream.Body.Close()
	}
	o.cancel()
}

// search finds the next stream of a watch. It tries one endpoint after the other, but one that may be
// unreachable gets only a head start. It belongs to the goroutine of the watch.
type search struct {
	t       *transport
	roster  *roster
	order   []*endpoint // the next one first
	isFresh bool        // no attempt has followed prefer
	running map[*endpoint]context.CancelFunc
	results chan *opening

	awaited      *endpoint        // holds back the next attempt; nil without one
	headStart    <-chan time.Time // nil if awaited gets its whole time
	needsHistory bool             // the last stream lacked the missed changes
}

func newSearch(t *transport) *search {
	s := &search{t: t, running: map[*endpoint]context.CancelFunc{}, results: make(chan *opening)}
	s.reorder()
	s.prefer(s.order[0])
	return s
}

// reorder adopts the endpoints and the order of the sessions.
func (s *search) reorder() {
	s.roster = s.t.roster()
	s.order = s.t.home.order()
}

func (s *search) prefer(e *endpoint) {
	s.order = withFirst(s.order, e)
	s.isFresh = true
}

func (s *search) postpone(e *endpoint) {
	matching, others := partition(s.order, isOneOf(e))
	s.order = append(others, matching...)
}

// next returns the next attempt that ends. After a success, no other one runs. The caller closes it.
func (s *search) next(ctx context.Context, r *request, limit time.Duration) *opening {
	for {
		if s.awaited == nil {
			s.start(ctx, r, limit)
		}
		select {
		case o := <-s.results:
			s.record(o)
			if o.stream != nil {
				s.stop()
			}
			return o
		case <-s.headStart:
			if !s.t.isWorthWaitingFor(s.awaited, r) {
				s.awaited = nil
			}
		}
	}
}

// start begins an attempt at the next endpoint that has none.
func (s *search) start(ctx context.Context, r *request, limit time.Duration) {
	if s.roster != s.t.roster() {
		s.reorder()
	}
	free, _ := partition(s.order, func(e *endpoint) bool { return s.running[e] == nil })
	if len(free) == 0 {
		return
	}
	e := free[0]
	s.postpone(e)
	s.awaited = e
	isTrusted := e.rank() == rankGiven || (s.isFresh && !e.isDoubtful())
	s.isFresh = false
	if !isTrusted {
		wait := s.t.headStart()
		if s.needsHistory { // otherwise that replica might win again, and the changes would be merged
			wait = max(wait, s.roster.share(2*patience))
		}
		s.headStart = time.After(wait)
	}
	o := &opening{}
	o.ctx, o.cancel = context.WithCancel(ctx)
	s.running[e] = o.cancel
	go func() {
		silence := time.AfterFunc(limit, o.cancel)
		o.attempt = s.t.authorized(o.ctx, func(with access) (a attempt) {
			o.stream, a = s.t.openStream(o.ctx, e, r, with)
			return a
		})
		silence.Stop()
		s.results <- o
	}()
}

func (s *search) record(o *opening) {
	delete(s.running, o.endpoint)
	if o.endpoint == s.awaited {
		s.awaited, s.headStart = nil, nil
	}
}

// stop ends the running attempts. The search can be used again.
func (s *search) stop() {
	for _, cancel := range s.running {
		cancel()
	}
	for len(s.running) > 0 {
		o := <-s.results
		s.record(o)
		o.close()
	}
}

// openStream returns an event stream, or nil and the failure.
func (t *transport) openStream(ctx context.Context, e *endpoint, r *request, with access) (*http.Response, attempt) {
	resp, _, err := t.send(ctx, e, r, with)
	if err != nil && ctx.Err() != nil {
		err = errNoResponse
	}
	if err != nil {
		return nil, unsent(e, err)
	}
	if resp.StatusCode >= 400 {
		return nil, t.receive(e, resp)
	}
	if resp.StatusCode != http.StatusOK || !strings.HasPrefix(resp.Header.Get("Content-Type"), "text/event-stream") {
		resp.Body.Close()
		return nil, unsent(e, fmt.Errorf("status %d, not an event stream", resp.StatusCode))
	}
	return resp, attempt{endpoint: e, verdict: lost, status: resp.StatusCode, header: resp.Header}
}
