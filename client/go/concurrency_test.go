package callsign_test

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"callsign.example/callsign"
	"callsign.example/callsign/callsigntest"
)

func isPut(r *http.Request) bool { return r.Method == http.MethodPost && r.URL.Path == "/api/registry" }

// countPuts adds the puts in a request to count, and reports whether there are any.
func countPuts(r *http.Request, count *atomic.Int32) bool {
	if !isPut(r) && !isBatch(r) {
		return false
	}
	count.Add(int32(strings.Count(peekBody(r), `"process_id"`)))
	return true
}

// gated returns a client whose requests pass a gate.
func gated(t *testing.T, box *callsigntest.Sandbox, holds func(*http.Request) bool) (*callsign.Client, *gate) {
	g := newGate(t, newProxy(t, box), holds)
	return newClient(t, callsign.Config{Endpoints: []string{g.url}, Timeout: limit}), g
}

// together runs f n times concurrently. The result waits for the calls, and checks them.
func together(t *testing.T, n int, f func(i int) error) (wait func()) {
	errs := make(chan error, n)
	for i := range n {
		go func(i int) { errs <- f(i) }(i)
	}
	return func() {
		t.Helper()
		for range n {
			result(nil, receive(t, "the end of a call", errs))(t, "ok")
		}
	}
}

func TestSessionChangesNamesTogether(t *testing.T) {
	t.Parallel()
	box, ctx := callsigntest.Start(t, callsigntest.Replicas(1)), testContext(t)
	var restoring atomic.Bool
	var sent, restored atomic.Int32
	restores := newGate(t, newProxy(t, box), func(r *http.Request) bool { return restoring.Load() && countPuts(r, &restored) })
	puts := newGate(t, proxyTo(t, restores.url), func(r *http.Request) bool { return countPuts(r, &sent) })
	c := newClient(t, callsign.Config{Endpoints: []string{puts.url}, Timeout: limit})
	s := newSession(t, c, callsign.SessionOptions{TTL: 10 * time.Minute})
	wait := together(t, 50, func(i int) error { _, err := s.Put(ctx, fmt.Sprint(i), 1); return err })
	eventually(t, "all puts are on their way", func() bool { return sent.Load() >= 50 })
	puts.open()
	wait()

	restoring.Store(true)
	revoke(t, box, s.NodeID())
	result(nil, s.SetAttributes(ctx, nil))(t, "ok") // notices the loss
	eventually(t, "many names are on their way", func() bool { return restored.Load() >= 20 })
	restores.open()
	eventually(t, "all names are back", func() bool { return len(ok(c.List(ctx, ""))(t)) == 50 })
}

func TestCancelledPutDoesNotOutliveRemove(t *testing.T) {
	t.Parallel()
	box, ctx := callsigntest.Start(t, callsigntest.Replicas(1)), testContext(t)
	var puts atomic.Int32
	c, g := gated(t, box, func(r *http.Request) bool { return isPut(r) && puts.Add(1) == 1 })
	s := newSession(t, c, callsign.SessionOptions{TTL: 10 * time.Minute})
	cancel, errs := background(t, func(ctx context.Context) error { _, err := s.Put(ctx, "a", 1); return err })
	g.await(1)
	cancel()
	result(nil, receive(t, "the end of Put", errs))(t, "unknown")
	ok(s.Remove(ctx, "a", 1))(t)

	g.open()
	eventually(t, "the first copy has arrived", func() bool { return g.delivered.Load() == 1 })
	result(c.Get(ctx, "a"))(t, "not_found")
}

func TestUndecidedNameDelaysOnlyItself(t *testing.T) {
	t.Parallel()
	box, ctx := callsigntest.Start(t, callsigntest.Replicas(1)), testContext(t)
	c, g := gated(t, box, func(r *http.Request) bool { return r.Method == http.MethodDelete && r.URL.Query().Has("name") })
	s := newSession(t, c, callsign.SessionOptions{TTL: 10 * time.Minute})
	ok(s.Put(ctx, "a", 1))(t)
	cancel, errs := background(t, func(ctx context.Context) error { _, err := s.Remove(ctx, "a", 1); return err })
	g.await(1)
	cancel()
	result(nil, receive(t, "the end of Remove", errs))(t, "unknown")
	ok(s.Put(ctx, "b", 1))(t)
	result(s.Put(timeout(t, 100*time.Millisecond), "a", 1))(t, "unavailable")

	g.open()
	e := ok(s.Put(ctx, "a", 1))(t)
	eventually(t, "all copies have arrived", func() bool { return g.delivered.Load() == g.held.Load() })
	if got := ok(c.Get(ctx, "a"))(t); got != e {
		t.Fatal(got, e)
	}
}

func TestRequestsAreBoundedAndDelayNoHeartbeat(t *testing.T) {
	t.Parallel()
	box, ctx := callsigntest.Start(t, callsigntest.Replicas(1)), testContext(t)
	var heartbeats, connections atomic.Int32
	var ports sync.Map
	c, g := gated(t, box, func(r *http.Request) bool {
		if _, known := ports.LoadOrStore(r.RemoteAddr, true); !known {
			connections.Add(1)
		}
		if strings.HasSuffix(r.URL.Path, "/heartbeat") {
			heartbeats.Add(1)
		}
		return r.Method == http.MethodGet
	})
	s := newSession(t, c, callsign.SessionOptions{TTL: 3 * time.Second})
	ok(c.Put(ctx, "a", 1, 1))(t)
	wait := together(t, 1500, func(int) error { _, err := c.List(ctx, "a"); return err })
	g.await(64)
	before := heartbeats.Load()
	eventually(t, "a heartbeat has passed the lists", func() bool { return heartbeats.Load() > before })
	result(c.Put(timeout(t, 50*time.Millisecond), "queued", 1, 1))(t, "unavailable")
	result(nil, s.Close())(t, "ok")
	g.open()
	wait()
	if connections.Load() > 100 {
		t.Fatal(connections.Load(), "connections")
	}
}

// The claims that wait must leave room for the confirmation that they wait for.
func TestWaitingClaimsDelayNoConfirmation(t *testing.T) {
	t.Parallel()
	box, ctx := callsigntest.Start(t, callsigntest.Replicas(1)), testContext(t)
	c, g := gated(t, box, func(r *http.Request) bool { return r.URL.Query().Has("wait") })
	_, claim, err := c.Claim(ctx, "a", 1, callsign.ClaimOptions{TTL: time.Minute})
	result(nil, err)(t, "ok")
	wait := together(t, 70, func(int) error {
		_, _, err := c.Claim(ctx, "a", 2, callsign.ClaimOptions{Wait: 30 * time.Second})
		return err
	})
	g.await(70)
	ok(claim.Confirm(ctx, 1))(t)
	g.open()
	wait()
}
