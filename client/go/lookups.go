package callsign

import (
	"context"
	"encoding/json"
	"net/http"
	"sync"
	"time"
)

const (
	lookupBytesMax = 32 << 10 // of the names in one request: the limit of the replicas
	// With lookupsAhead requests in flight, further lookups gather until one of them ends, but at most
	// for gatherMax.
	lookupsAhead = 3
	gatherMax    = 2 * time.Millisecond
	// unsharedTime is how long lookups travel alone if the endpoints do not accept shared requests.
	unsharedTime = time.Minute
)

// lookupKind is what the lookups of one request have in common.
type lookupKind struct {
	env                  uint64
	withAddress, isStale bool
}

// lookups lets concurrent lookups share requests. A lookup joins only a request that has not been
// sent, so it stays linearizable. The zero value is ready.
type lookups struct {
	mu            sync.Mutex
	inFlight      map[lookupKind]int
	gathering     map[lookupKind]*sharedLookup
	unsharedUntil time.Time
}

// sharedLookup is one request for several names. It does not depend on the context of any caller.
type sharedLookup struct {
	c     *Client
	kind  lookupKind
	opts  []ReadOption
	began time.Time
	timer *time.Timer
	names []string
	bytes int

	done    chan struct{}
	entries []*wireEntry // for each name; nil if each caller has to send its own request
}

func (c *Client) lookUp(ctx context.Context, name string, opts []ReadOption) (Entry, error) {
	ls := &c.t.lookups
	kind := lookupKind{env: c.env}
	for _, o := range opts {
		kind.withAddress = kind.withAddress || o == WithAddress()
		kind.isStale = kind.isStale || o == Stale()
	}
	if shared, index := ls.join(c, kind, name, opts); shared != nil {
		select {
		case <-shared.done:
		case <-ctx.Done():
			return Entry{}, c.t.interrupted(ctx, "in a request shared with other lookups")
		}
		if shared.entries != nil {
			return shared.result(index)
		}
		var cancel context.CancelFunc
		ctx, cancel = c.t.limit(ctx, -time.Since(shared.began))
		defer cancel()
		ls.enter(kind)
	}
	defer ls.leave(kind)
	e, _, err := c.get(ctx, laneRequest, name, opts...)
	return e, err
}

// join adds a name to a shared request. If it returns nil, the caller sends its own, and then calls
// leave.
func (ls *lookups) join(c *Client, kind lookupKind, name string, opts []ReadOption) (_ *sharedLookup, index int) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if ls.inFlight == nil {
		ls.inFlight, ls.gathering = map[lookupKind]int{}, map[lookupKind]*sharedLookup{}
	}
	s := ls.gathering[kind]
	if s != nil && (len(s.names) == batchItemsMax || s.bytes+len(name) > lookupBytesMax) {
		ls.dispatch(s)
		s = nil
	}
	if s == nil {
		if ls.inFlight[kind] < lookupsAhead || time.Now().Before(ls.unsharedUntil) {
			ls.inFlight[kind]++
			return nil, 0
		}
		s = ls.gather(c, kind, opts)
	}
	s.names = append(s.names, name)
	s.bytes += len(name)
	return s, len(s.names) - 1
}

// gather begins a shared request. The caller holds the mutex.
func (ls *lookups) gather(c *Client, kind lookupKind, opts []ReadOption) *sharedLookup {
	s := &sharedLookup{c: c, kind: kind, began: time.Now(), done: make(chan struct{})}
	s.opts = append(s.opts, opts...)
	s.timer = time.AfterFunc(gatherMax, func() {
		ls.mu.Lock()
		defer ls.mu.Unlock()
		if ls.gathering[kind] == s {
			ls.dispatch(s)
		}
	})
	ls.gathering[kind] = s
	return s
}

func (ls *lookups) enter(kind lookupKind) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	ls.inFlight[kind]++
}

func (ls *lookups) leave(kind lookupKind) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	ls.inFlight[kind]--
	if ls.inFlight[kind] == 0 {
		delete(ls.inFlight, kind)
	}
	if s := ls.gathering[kind]; s != nil {
		ls.dispatch(s)
	}
}

// dispatch ends the gathering. The caller holds the mutex.
func (ls *lookups) dispatch(s *sharedLookup) {
	delete(ls.gathering, s.kind)
	s.timer.Stop()
	if len(s.names) == 1 {
		close(s.done)
		return
	}
	ls.inFlight[s.kind]++
	go func() {
		if isUnsupported := s.send(); isUnsupported {
			ls.mu.Lock()
			ls.unsharedUntil = time.Now().Add(unsharedTime)
			ls.mu.Unlock()
		}
		ls.leave(s.kind)
		close(s.done)
	}()
}

// send leaves half of the time limit for the callers' own requests.
func (s *sharedLookup) send() (isUnsupported bool) {
	ctx, cancel := context.WithTimeout(s.c.t.background.context(), s.c.t.timeout/2)
	defer cancel()
	var response struct {
		Revision *uint64      `json:"revision"`
		Entries  []*wireEntry `json:"entries"`
	}
	r := &request{method: http.MethodPost, path: "/api/lookup", query: withOptions(s.c.query(), s.opts), isOptional: true}
	r.body, _ = json.Marshal(object{"names": s.names}) // strings cannot fail
	r.accept = into(&response, func() bool { return response.Revision != nil && s.matches(response.Entries) })
	a, err := s.c.t.do(ctx, r)
	if err == nil {
		s.entries = response.Entries
		return false
	}
	switch a.status {
	case http.StatusForbidden, http.StatusNotFound, http.StatusMethodNotAllowed, http.StatusNotImplemented:
		return true
	}
	return false
}

func (s *sharedLookup) matches(entries []*wireEntry) bool {
	if len(entries) != len(s.names) {
		return false
	}
	for i, e := range entries {
		if e != nil && (e.Name != s.names[i] || e.Revision == 0) {
			return false
		}
	}
	return true
}

func (s *sharedLookup) result(index int) (Entry, error) {
	if s.entries[index] == nil {
		return Entry{}, ErrNotFound
	}
	return s.entries[index].entry(), nil
}
