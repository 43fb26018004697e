package callsign_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"callsign.example/callsign"
	"callsign.example/callsign/callsigntest"
)

func isFence(r *http.Request) bool {
	return isBatch(r) && strings.HasPrefix(peekBody(r), `{"ops":[{"op":"get"`)
}

func isSharedWrite(r *http.Request) bool { return isBatch(r) && !isFence(r) }

func setCall(c *callsign.Client, key string) writeCall {
	return func(ctx context.Context) (uint64, error) { return c.SetValue(ctx, key, []byte("first")) }
}

func refusingFences(next http.Handler, refuses *atomic.Bool) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if refuses.Load() && isFence(r) {
			problem(503, "no_leader")(w, r)
		} else {
			next.ServeHTTP(w, r)
		}
	}
}

// lateBatch has a client whose first batch is delayed until the test delivers it.
type lateBatch struct {
	*callsign.Client
	t             *testing.T
	gate          *gate
	refusesFences atomic.Bool
}

func newLateBatch(t *testing.T, box *callsigntest.Sandbox) *lateBatch {
	b := &lateBatch{t: t}
	b.gate = newGate(t, refusingFences(newProxy(t, box), &b.refusesFences), firstBatch())
	b.Client = newClient(t, callsign.Config{Endpoints: []string{b.gate.url}, Timeout: limit})
	return b
}

// abandon cancels all calls while their batch is on its way.
func (b *lateBatch) abandon(calls ...writeCall) {
	b.t.Helper()
	b.refusesFences.Store(true)
	writes := share(b.t, b.Client, calls...)
	b.gate.await(1)
	for _, w := range writes {
		w.cancel()
		w.expect("unknown")
	}
}

func (b *lateBatch) deliver() {
	b.t.Helper()
	b.gate.open()
	eventually(b.t, "the batch has arrived", func() bool { return b.gate.delivered.Load() == 1 })
}

// stored describes the entry and the value of a name, with their revisions.
func stored(t *testing.T, c *callsign.Client, name string) string {
	e, entryErr := c.Get(testContext(t), name)
	v, valueErr := c.GetValue(testContext(t), name)
	return fmt.Sprintf("%v %s, %q %d %s", e, outcome(entryErr), v.Data, v.Revision, outcome(valueErr))
}

func TestCancelledSharedWriteReplacesNoLaterChange(t *testing.T) {
	t.Parallel()
	box, ctx := callsigntest.Start(t, callsigntest.Replicas(1)), testContext(t)
	var (
		c    *lateBatch
		s    *callsign.Session
		lock *callsign.Lock
		name string
	)
	later := []byte("later")
	errorOf := func(_ any, err error) error { return err }
	ofNames := map[string]func() error{
		"put":         func() error { return errorOf(c.Put(ctx, name, 2, 2)) },
		"removal":     func() error { return errorOf(c.Remove(ctx, name)) },
		"batch":       func() error { return errorOf(c.Batch(ctx, callsign.PutOp("other", 2, 2), callsign.RemoveOp(name))) },
		"session put": func() error { return errorOf(s.Put(ctx, name, 2)) },
		"session removal": func() error {
			return errorOf(s.Remove(ctx, name, 1))
		},
		"shared put": func() error {
			together(t, 20, func(i int) error { return errorOf(c.Put(ctx, name, 2, uint64(i))) })()
			return nil
		},
	}
	ofValues := map[string]func() error{
		"set":             func() error { return errorOf(c.SetValue(ctx, name, later)) },
		"removal":         func() error { return c.RemoveValue(ctx, name) },
		"batch":           func() error { return errorOf(c.Commit(ctx, callsign.SetValueOp(name, later))) },
		"guarded set":     func() error { return errorOf(lock.SetValue(ctx, name, later)) },
		"guarded removal": func() error { return lock.RemoveValue(ctx, name) },
		"guarded batch":   func() error { return errorOf(c.Commit(ctx, lock.GuardOp(), callsign.SetValueOp(name, later))) },
	}
	sessionPut := func(name string) writeCall {
		return func(ctx context.Context) (uint64, error) { return 0, errorOf(s.Put(ctx, name, 1)) }
	}
	for first, kind := range map[string]struct {
		call    func(name string) writeCall
		changes map[string]func() error
	}{
		"put":         {func(name string) writeCall { return putCall(c.Client, name) }, ofNames},
		"session put": {sessionPut, ofNames},
		"set":         {func(key string) writeCall { return setCall(c.Client, key) }, ofValues},
		"guarded set": {func(key string) writeCall { return guardedCall(lock.Guard, key) }, ofValues},
	} {
		for second, change := range kind.changes {
			name = second + " after " + first
			c = newLateBatch(t, box)
			s = newSession(t, c.Client, long)
			lock = ok(s.Lock(ctx, "lock of "+name))(t)
			ok(c.Put(ctx, name, s.NodeID(), 1))(t)
			ok(c.SetValue(ctx, name, nil))(t)
			c.abandon(kind.call("neighbour of "+name), kind.call(name))

			c.refusesFences.Store(false)
			if err := change(); err != nil {
				t.Fatal(name, err)
			}
			acknowledged := stored(t, c.Client, name)
			c.deliver()
			if final := stored(t, c.Client, name); final != acknowledged {
				t.Errorf("%s: %s has replaced %s", name, final, acknowledged)
			}
			result(nil, lock.Release(ctx))(t, "ok")
		}
	}
}

func TestCancelledSharedPutReplacesNoLockOrClaim(t *testing.T) {
	t.Parallel()
	box, ctx := callsigntest.Start(t, callsigntest.Replicas(1)), testContext(t)
	for _, name := range []string{"lock", "claim"} {
		c := newLateBatch(t, box)
		s := newSession(t, c.Client, long)
		c.abandon(putCall(c.Client, "other"), putCall(c.Client, name))
		c.refusesFences.Store(false)
		if name == "lock" {
			defer ok(s.Lock(ctx, name))(t).Release(ctx)
		} else {
			_, claim, err := c.Claim(ctx, name, s.NodeID(), callsign.ClaimOptions{TTL: long.TTL})
			ok(ok(claim, err)(t).Confirm(ctx, 2))(t)
		}
		c.deliver()
		if e := ok(c.Get(ctx, name))(t); e.NodeID != s.NodeID() {
			t.Fatal(e)
		}
	}
}

func TestLaterChangeFollowsAnAppliedBatch(t *testing.T) {
	t.Parallel()
	c, ctx := newLateBatch(t, callsigntest.Start(t, callsigntest.Replicas(1))), testContext(t)
	c.abandon(setCall(c.Client, "a"), setCall(c.Client, "b"))
	c.deliver()
	c.refusesFences.Store(false)
	ok(c.SetValue(ctx, "a", []byte("later")))(t)
	for key, want := range map[string]string{"a": "later", "b": "first"} {
		if v := ok(c.GetValue(ctx, key))(t); string(v.Data) != want {
			t.Fatal(v)
		}
	}
	if n := callsign.CountAbandoned(c.Client); n != 0 {
		t.Fatal(n, "writes are still kept")
	}
}

// abandonPairs cancels one batch for each two keys, and returns the gate that holds all fences.
func abandonPairs(t *testing.T, keys ...string) (*callsign.Client, *gate) {
	return abandonPairsHolding(t, isFence, keys...)
}

func abandonPairsHolding(t *testing.T, holds func(*http.Request) bool, keys ...string) (*callsign.Client, *gate) {
	fences := newGate(t, newProxy(t, callsigntest.Start(t, callsigntest.Replicas(1))), holds)
	var areAbandoned atomic.Bool
	defer areAbandoned.Store(true)
	batches := newGate(t, proxyTo(t, fences.url), func(r *http.Request) bool { return !areAbandoned.Load() && isSharedWrite(r) })
	c := newClient(t, callsign.Config{Endpoints: []string{batches.url}, Timeout: limit, FixedEndpoints: true})
	ctx, cancel := context.WithCancel(testContext(t))
	call := func(key string) writeCall {
		return func(context.Context) (uint64, error) { return setCall(c, key)(ctx) }
	}
	var writes []*runningWrite
	for i := 0; i < len(keys); i += 2 {
		writes = append(writes, share(t, c, call(keys[i]), call(keys[i+1]))...)
	}
	batches.await(int32(len(keys) / 2))
	cancel()
	for _, w := range writes {
		w.expect("unknown")
	}
	return c, fences
}

func TestFencesOfOneChangeTravelTogether(t *testing.T) {
	t.Parallel()
	c, fences := abandonPairs(t, "a", "b", "c", "d", "e", "f")
	_, committed := background(t, func(ctx context.Context) error {
		_, err := c.Commit(ctx, callsign.SetValueOp("a", nil), callsign.SetValueOp("c", nil), callsign.SetValueOp("e", nil))
		return err
	})
	fences.await(3)
	fences.open()
	result(nil, receive(t, "the commit", committed))(t, "ok")
}

func TestFenceOutlivesItsCaller(t *testing.T) {
	t.Parallel()
	c, fences := abandonPairs(t, "a", "b")
	cancel, left := background(t, func(ctx context.Context) error { _, err := c.SetValue(ctx, "a", nil); return err })
	fences.await(1)
	cancel()
	result(nil, receive(t, "the later write", left))(t, "unavailable")
	fences.open()
	eventually(t, "the batch is decided", func() bool { return callsign.CountAbandoned(c) == 0 })
}

func TestChangeOutlivesClose(t *testing.T) {
	t.Parallel()
	c, fences := abandonPairs(t, "a", "b")
	_, written := background(t, func(ctx context.Context) error { _, err := c.SetValue(ctx, "a", nil); return err })
	fences.await(1)
	c.Close()
	fences.open()
	result(nil, receive(t, "the later write", written))(t, "ok")
}

func TestChangeDoesNotWaitForTheSilentFenceOfAnother(t *testing.T) {
	t.Parallel()
	var hasRecovered atomic.Bool
	c, fences := abandonPairsHolding(t, func(r *http.Request) bool { return !hasRecovered.Load() && isFence(r) }, "a", "b")
	_, patient := background(t, func(ctx context.Context) error { _, err := c.SetValue(ctx, "a", nil); return err })
	fences.await(1)
	hasRecovered.Store(true)
	ok(c.SetValue(testContext(t), "b", nil))(t)
	result(nil, receive(t, "the first change", patient))(t, "ok")
}

// Its response would keep the connection. Without one, it must free its place in the lane.
func TestObsoleteFenceEndsOnlyAfterASilence(t *testing.T) {
	t.Parallel()
	var batches atomic.Int32
	third := make(chan context.Context, 1)
	g := newGate(t, newProxy(t, callsigntest.Start(t, callsigntest.Replicas(1))), func(r *http.Request) bool {
		if !isBatch(r) {
			return false
		}
		n := batches.Add(1)
		if n == 3 {
			third <- r.Context()
		}
		return n != 4 // the fence of the second change
	})
	c := newClient(t, callsign.Config{Endpoints: []string{g.url}, Timeout: 2 * limit, FixedEndpoints: true})
	for i, w := range share(t, c, setCall(c, "a"), setCall(c, "b")) {
		g.await(int32(1 + i)) // the batch, and then the fence of its remaining caller
		w.cancel()
		w.expect("unknown")
	}
	_, slow := background(t, func(ctx context.Context) error { _, err := c.SetValue(ctx, "a", nil); return err })
	slowFence := receive(t, "the fence of the first change", third)
	began := time.Now()
	ok(c.SetValue(testContext(t), "b", nil))(t)
	result(nil, receive(t, "the first change", slow))(t, "ok")
	receive(t, "the end of the silent fence", slowFence.Done())
	if waited := time.Since(began); waited < 3*time.Second {
		t.Fatalf("the fence of the first change was cancelled after %v", waited)
	}
}

func TestFencesLeaveRoomForReads(t *testing.T) {
	t.Parallel()
	c, fences := abandonPairs(t, "a", "b", "c", "d")
	wait := together(t, 40, func(int) error {
		_, err := c.Commit(testContext(t), callsign.SetValueOp("a", nil), callsign.SetValueOp("c", nil))
		return err
	})
	fences.await(64)
	ctx, cancel := context.WithTimeout(testContext(t), limit/4)
	defer cancel()
	_, err := c.GetValue(ctx, "other", callsign.Stale())
	fences.open()
	wait()
	if !errors.Is(err, callsign.ErrNotFound) {
		t.Fatalf("the read returned %v", err)
	}
}

func TestObsoleteFencesAreNotSent(t *testing.T) {
	t.Parallel()
	const changes = 30
	c, fences := abandonPairs(t, "a", "b")
	callsign.NarrowLane(c)
	wait := together(t, changes, func(int) error { _, err := c.SetValue(testContext(t), "a", nil); return err })
	fences.await(1)
	fences.open()
	wait()
	// The next one can enter the lane before the first has marked its batch.
	if sent := fences.held.Load(); sent > changes/3 {
		t.Fatalf("%d fences were sent for one batch", sent)
	}
}

func TestObsoleteFenceKeepsIdleConnections(t *testing.T) {
	t.Parallel()
	for _, isObsolete := range []bool{false, true} {
		replica := newProxy(t, callsigntest.Start(t, callsigntest.Replicas(1)))
		silent := newGate(t, replica, isBatch)
		writes := newGate(t, proxyTo(t, silent.url), func(r *http.Request) bool { return !isBatch(r) })
		c := newClient(t, callsign.Config{Endpoints: []string{writes.url}, Timeout: limit, FixedEndpoints: true, SeparateWrites: true})
		wait := together(t, 3, func(i int) error { _, err := c.SetValue(testContext(t), fmt.Sprint(i), nil); return err })
		writes.await(3)
		writes.open()
		wait()
		if idle := callsign.CountIdleAfterSilence(c, isObsolete); (idle > 0) != isObsolete {
			t.Errorf("%d connections are idle if obsolete is %v", idle, isObsolete)
		}
	}
}

func TestOnlyChangesOfItsNameWaitForTheFence(t *testing.T) {
	t.Parallel()
	c, ctx := newLateBatch(t, callsigntest.Start(t, callsigntest.Replicas(1))), testContext(t)
	s, waiter := newSession(t, c.Client, long), newSession(t, c.Client, long)
	lock := ok(s.Lock(ctx, "job"))(t)
	c.abandon(putCall(c.Client, "a"), putCall(c.Client, "b"))
	_, locked := background(t, func(ctx context.Context) error { _, err := waiter.Lock(ctx, "a"); return err })

	result(c.Put(timeout(t, 300*time.Millisecond), "a", 2, 2))(t, "unavailable")
	result(s.TryLock(timeout(t, 300*time.Millisecond), "a"))(t, "unavailable")
	result(c.Get(ctx, "a"))(t, "not_found")
	ok(c.Put(ctx, "c", 2, 2))(t)
	ok(c.InEnvironment(2).Put(ctx, "a", 2, 2))(t)
	ok(lock.SetValue(ctx, "a", nil))(t)
	result(nil, lock.Release(ctx))(t, "ok")
	result(nil, s.Close())(t, "ok")
	result(nil, waiter.Close())(t, "ok")
	if err := receive(t, "the end of Lock", locked); !errors.Is(err, callsign.ErrSessionEnded) {
		t.Fatal(err)
	}
	c.Close()

	callsign.AgeAbandonedWrites(c.Client)
	ok(c.Put(ctx, "a", 2, 2))(t)
	if n := callsign.CountAbandoned(c.Client); n != 0 {
		t.Fatal(n, "writes are still kept")
	}
}

func TestNoFenceIsNeededInAnotherCluster(t *testing.T) {
	t.Parallel()
	c, ctx := startTwoClusters(t), testContext(t)
	var arrived atomic.Bool
	var fail http.HandlerFunc = func(w http.ResponseWriter, r *http.Request) {
		arrived.Store(true)
		problem(504, "outcome_unknown")(w, r)
	}
	c.onWrite.Store(&fail)
	writes := share(t, c.Client, putCall(c.Client, "a"), putCall(c.Client, "b"))
	eventually(t, "the batch has arrived", arrived.Load)
	for _, w := range writes {
		w.cancel()
		w.expect("unknown")
	}
	_, later := background(t, func(ctx context.Context) error { _, err := c.Put(ctx, "a", 2, 2); return err })
	c.pointTo(secondIP)
	ok(c.Get(ctx, "in/second"))(t)
	result(nil, receive(t, "the later write", later))(t, "ok")
	if e := ok(c.second.Get(ctx, "a"))(t); e.NodeID != 2 {
		t.Fatal(e)
	}
}

func TestLaterChangeWaitsWhileASessionRepeatsItsPut(t *testing.T) {
	t.Parallel()
	box, ctx := callsigntest.Start(t, callsigntest.Replicas(1)), testContext(t)
	c := &lateBatch{t: t}
	isPut := func(r *http.Request) bool { return r.Method == http.MethodPost && r.URL.Path == "/api/registry" }
	puts := newGate(t, newProxy(t, box), isPut)
	c.gate = newGate(t, refusingFences(proxyTo(t, puts.url), &c.refusesFences), firstBatch())
	c.Client = newClient(t, callsign.Config{Endpoints: []string{c.gate.url}, Timeout: limit})
	s := newSession(t, c.Client, long)
	c.abandon(sessionCall(s, "a"), sessionCall(s, "b"))
	c.refusesFences.Store(false)
	puts.await(1)

	result(c.Remove(timeout(t, 300*time.Millisecond), "a"))(t, "unavailable")
	puts.open()
	ok(c.Remove(ctx, "a"))(t)
	c.deliver()
	result(c.Get(ctx, "a"))(t, "not_found")
}

// The neighbour keeps the batch running, and no fence gets through.
func TestCancelledGuardedWriteIsOvertakenWhileItsBatchRuns(t *testing.T) {
	t.Parallel()
	c, ctx := newLateBatch(t, callsigntest.Start(t, callsigntest.Replicas(1))), testContext(t)
	lock := ok(newSession(t, c.Client, long).Lock(ctx, "job"))(t)
	c.refusesFences.Store(true)
	writes := share(t, c.Client, guardedCall(lock.Guard, "a"), guardedCall(lock.Guard, "b"))
	c.gate.await(1)
	writes[0].cancel()
	writes[0].expect("unknown")
	ok(lock.SetValue(ctx, "c", nil))(t)

	c.deliver()
	writes[1].expect("ok")
	result(c.GetValue(ctx, "a"))(t, "not_found")
	result(nil, lock.Release(ctx))(t, "ok")
}

// No fence gets through, so only the response to the batch can complete the neighbour.
func TestSharedRequestOutlastsTheDeadlineOfOneCaller(t *testing.T) {
	t.Parallel()
	c := newLateBatch(t, callsigntest.Start(t, callsigntest.Replicas(1)))
	c.refusesFences.Store(true)
	writes := share(t, c.Client, setCall(c.Client, "patient"), func(ctx context.Context) (uint64, error) {
		ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
		defer cancel()
		return setCall(c.Client, "hasty")(ctx)
	})
	c.gate.await(1)
	writes[1].expect("unknown")
	c.deliver()
	writes[0].expect("ok")
	if v := ok(c.GetValue(testContext(t), "patient"))(t); v.Revision != writes[0].revision {
		t.Fatal(v, writes[0].revision)
	}
}

// twoEndpoints returns a client whose first endpoint holds all batches.
func twoEndpoints(t *testing.T, next, second http.Handler) (*callsign.Client, *gate) {
	g := newGate(t, next, isBatch)
	server := httptest.NewServer(second)
	t.Cleanup(server.Close)
	return newClient(t, callsign.Config{Endpoints: []string{g.url, server.URL}, Timeout: limit, FixedEndpoints: true}), g
}

func TestSharedRequestBeginsNoAttemptAfterACallerHasLeft(t *testing.T) {
	t.Parallel()
	var batches, fences atomic.Int32
	proxy := newProxy(t, callsigntest.Start(t, callsigntest.Replicas(1)))
	c, g := twoEndpoints(t, proxy, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if isFence(r) {
			fences.Add(1)
		} else {
			batches.Add(1)
		}
		problem(503, "no_leader")(w, r)
	}))
	writes := share(t, c, putCall(c, "a"), putCall(c, "b"))
	g.await(1)
	writes[0].cancel()
	writes[0].expect("unknown")
	allowed := batches.Load() + 1 // one may be on its way
	eventually(t, "the fence has made several rounds", func() bool { return fences.Load() >= 5 })
	if n := batches.Load(); n > allowed {
		t.Fatal(n, "attempts instead of", allowed)
	}
	g.open()
	writes[1].expect("ok")
}

func TestRefusalEndsASharedRequestWhileAnotherAttemptRuns(t *testing.T) {
	t.Parallel()
	box := callsigntest.Start(t, callsigntest.Replicas(1))
	for i, refuse := range []http.HandlerFunc{problem(403, "forbidden"), problem(503, "overloaded"), reply(413, "")} {
		proxy := newProxy(t, box)
		c, _ := twoEndpoints(t, proxy, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if isSharedWrite(r) {
				refuse(w, r)
			} else {
				proxy.ServeHTTP(w, r)
			}
		}))
		c = c.InEnvironment(uint64(1 + i))
		for _, w := range share(t, c, putCall(c, "a", callsign.IfAbsent()), putCall(c, "b", callsign.IfAbsent())) {
			w.expect("ok")
		}
	}
}

func TestLastCallerResetsTheConnection(t *testing.T) {
	t.Parallel()
	ended, arrived := make(chan error, 1), make(chan struct{})
	isFirst := firstBatch()
	c := clientOf(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !isFirst(r) {
			problem(503, "no_leader")(w, r)
			return
		}
		peekBody(r)
		conn, _, err := w.(http.Hijacker).Hijack()
		close(arrived)
		if err == nil {
			defer conn.Close()
			_, err = io.ReadAll(conn)
		}
		ended <- err
	}))
	writes := share(t, c, putCall(c, "a"), putCall(c, "b"))
	receive(t, "the batch", arrived)
	for _, w := range writes {
		w.cancel()
		w.expect("unknown")
	}
	if err := receive(t, "the end of the connection", ended); !errors.Is(err, syscall.ECONNRESET) {
		t.Fatal(err)
	}
}

func TestSharedWriteThatWasNeverSentIsUnavailable(t *testing.T) {
	t.Parallel()
	silent := ok(net.Listen("tcp", "127.0.0.1:0"))(t) // no handshake ends
	defer silent.Close()
	c := newClient(t, callsign.Config{Endpoints: []string{"https://" + silent.Addr().String()}, Timeout: limit})
	writes := share(t, c, putCall(c, "a"), putCall(c, "b"))
	defer ok(silent.Accept())(t).Close()
	for _, w := range writes {
		w.cancel()
		w.expect("unavailable")
	}
}

func isMarked(r *http.Request) bool { return r.Header.Get("Callsign-Checkpoints") != "" }

func TestOnlyBatchesOfCheckpointsAreMarked(t *testing.T) {
	t.Parallel()
	box, ctx := callsigntest.Start(t, callsigntest.Replicas(1)), testContext(t)
	var marked, unmarked atomic.Int32
	c, _ := gated(t, box, func(r *http.Request) bool {
		if isMarked(r) {
			marked.Add(1)
		} else if isBatch(r) {
			unmarked.Add(1)
		}
		return false
	})
	lock := ok(newSession(t, c, long).Lock(ctx, "job"))(t)
	expect := func(wantMarked, wantUnmarked int32) {
		t.Helper()
		gotMarked, gotUnmarked := marked.Swap(0), unmarked.Swap(0)
		if gotMarked != wantMarked || gotUnmarked != wantUnmarked {
			t.Fatal(gotMarked, "marked and", gotUnmarked, "unmarked batches")
		}
	}
	save := func(sizes ...int) {
		var calls []writeCall
		for i, size := range sizes {
			key, data := fmt.Sprint(i), make([]byte, size)
			calls = append(calls, func(ctx context.Context) (uint64, error) { return lock.SetValue(ctx, key, data) })
		}
		for _, w := range share(t, c, calls...) {
			w.expect("ok")
		}
	}

	save(200, 1024, 1024, 1024, 1700)
	expect(1, 0)
	save(2048, 2048)
	expect(0, 1)
	save(1024, 3000, 1024, 3000)
	expect(1, 1)
	ok(c.Commit(ctx, lock.GuardOp(), callsign.SetValueOp("a", nil), callsign.SetValueOp("b", nil)))(t)
	expect(0, 1)
	result(nil, lock.Release(ctx))(t, "ok")
}

func TestFenceAndReplayOfCheckpointsAreMarked(t *testing.T) {
	t.Parallel()
	proxy, ctx := newProxy(t, callsigntest.Start(t, callsigntest.Replicas(1))), testContext(t)
	var isFenced atomic.Bool
	c := clientOf(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if isBatch(r) && !isMarked(r) {
			t.Error("not marked:", peekBody(r))
		}
		if isFence(r) {
			isFenced.Store(true)
		}
		if isSharedWrite(r) && !isFenced.Load() {
			proxy.ServeHTTP(httptest.NewRecorder(), r)
			problem(504, "outcome_unknown")(w, r)
			return
		}
		proxy.ServeHTTP(w, r)
	}))
	lock := ok(newSession(t, c, long).Lock(ctx, "job"))(t)
	for _, w := range share(t, c, guardedCall(lock.Guard, "a"), guardedCall(lock.Guard, "b")) {
		w.expect("ok")
	}
	if !isFenced.Load() {
		t.Fatal("no fence was sent")
	}
	result(nil, lock.Release(ctx))(t, "ok")
}

func TestSeparateWritesShareNoRequest(t *testing.T) {
	t.Parallel()
	cfg := callsigntest.Start(t, callsigntest.Replicas(1)).Config()
	cfg.SeparateWrites = true
	cfg.Timeout = limit
	c := newClient(t, cfg)
	callsign.GatherWrites(c) // a write that shares would never return
	together(t, 100, func(i int) error { _, err := putCall(c, fmt.Sprint(i))(testContext(t)); return err })()
}
