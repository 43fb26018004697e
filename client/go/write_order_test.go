package callsign_test

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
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

			c.refusesFences.Store(first != "session put") // a session settles its put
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
	ok(c.SetValue(ctx, "a", []byte("later")))(t)
	for key, want := range map[string]string{"a": "later", "b": "first"} {
		if v := ok(c.GetValue(ctx, key))(t); string(v.Data) != want {
			t.Fatal(v)
		}
	}
}

// The program cancels a write while the network holds it, and then makes another change.
func TestCancelledLoneWriteReplacesNoLaterChange(t *testing.T) {
	t.Parallel()
	box, ctx := callsigntest.Start(t, callsigntest.Replicas(1)), testContext(t)
	changes := map[string]func(ctx context.Context, c *callsign.Client, name string, n uint64) error{
		"put": func(ctx context.Context, c *callsign.Client, name string, n uint64) error {
			return errorOf(c.Put(ctx, name, 1, n))
		},
		"removal": func(ctx context.Context, c *callsign.Client, name string, _ uint64) error {
			return errorOf(c.Remove(ctx, name))
		},
		"set": func(ctx context.Context, c *callsign.Client, key string, n uint64) error {
			return errorOf(c.SetValue(ctx, key, fmt.Append(nil, n)))
		},
		"batch": func(ctx context.Context, c *callsign.Client, name string, n uint64) error {
			return errorOf(c.Commit(ctx, callsign.PutOp(name, 1, n), callsign.SetValueOp(name, fmt.Append(nil, n))))
		},
	}
	for first, cancelled := range changes {
		for second, later := range changes {
			name := second + " after " + first
			ok(box.Client().Put(ctx, name, 1, 1))(t)
			c, g := gated(t, box, firstWrite())
			cancel, errs := background(t, func(ctx context.Context) error { return cancelled(ctx, c, name, 2) })
			g.await(1)
			cancel()
			result(nil, receive(t, "the cancelled write", errs))(t, "unknown")
			result(nil, later(ctx, c, name, 3))(t, "ok")

			acknowledged := stored(t, c, name)
			g.open()
			eventually(t, "the write has arrived", func() bool { return g.delivered.Load() == g.held.Load() })
			if final := stored(t, c, name); final != acknowledged {
				t.Errorf("%s: %s has replaced %s", name, final, acknowledged)
			}
		}
	}
}

// firstWrite returns a function that is true only for the copies of the first write.
func firstWrite() func(*http.Request) bool {
	var first atomic.Pointer[string]
	return func(r *http.Request) bool {
		key := r.Header.Get("Idempotency-Key")
		if key == "" {
			return false
		}
		first.CompareAndSwap(nil, &key)
		return *first.Load() == key
	}
}

// raiseFloor cancels a write that a gate holds, and lets the next one carry the floor to the cluster.
func raiseFloor(t *testing.T, c *callsign.Client, g *gate) {
	t.Helper()
	held := g.held.Load()
	cancel, errs := background(t, func(ctx context.Context) error { return errorOf(c.Remove(ctx, "held")) })
	g.await(held + 1)
	cancel()
	result(nil, receive(t, "the cancelled write", errs))(t, "unknown")
	ok(c.Put(testContext(t), "passes", 1, 1))(t)
}

func TestWritesThatTheFloorOvertakesSucceed(t *testing.T) {
	t.Parallel()
	var batches atomic.Int32
	c, g := gated(t, callsigntest.Start(t, callsigntest.Replicas(1)), func(r *http.Request) bool {
		if isBatch(r) {
			batches.Add(1)
		}
		return !isPut(r)
	})
	writes := share(t, c, setCall(c, "a"), setCall(c, "b"))
	_, lone := background(t, func(ctx context.Context) error {
		return errorOf(c.SetValue(ctx, "large", make([]byte, callsign.ValueSizeMax)))
	})
	g.await(2)
	raiseFloor(t, c, g)

	g.open()
	result(nil, receive(t, "the lone write", lone))(t, "ok")
	writes[0].expect("ok")
	writes[1].expect("ok")
	if batches.Load() < 2 || writes[0].revision != writes[1].revision {
		t.Fatal(batches.Load(), "batches had the revisions", writes[0].revision, writes[1].revision)
	}
}

func TestDecidedWriteWithALostCopyPassesNoRunningOne(t *testing.T) {
	t.Parallel()
	proxy, ctx := newProxy(t, callsigntest.Start(t, callsigntest.Replicas(1))), testContext(t)
	var hasLost atomic.Bool
	var lastNumber, lastFloor atomic.Uint64
	g := newGate(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if isPut(r) {
			var id string
			var number, floor uint64
			ok(fmt.Sscan(r.Header.Get("Callsign-Writer"), &id, &number, &floor))(t)
			lastNumber.Store(number)
			lastFloor.Store(floor)
		}
		if isPut(r) && !hasLost.Swap(true) {
			problem(504, "outcome_unknown")(w, r)
		} else {
			proxy.ServeHTTP(w, r)
		}
	}), isBatch)
	c := newClient(t, callsign.Config{Endpoints: []string{g.url}, Timeout: limit})
	_, slow := background(t, func(ctx context.Context) error { return errorOf(c.Commit(ctx, callsign.SetValueOp("slow", nil))) })
	g.await(1)
	ok(c.Put(ctx, "lost", 1, 1))(t)
	lost := lastNumber.Load()
	if ok(c.Put(ctx, "next", 1, 1))(t); lastFloor.Load() >= lost {
		t.Fatal("the floor", lastFloor.Load(), "has passed the running write")
	}

	g.open()
	result(nil, receive(t, "the slow write", slow))(t, "ok")
	if ok(c.Put(ctx, "last", 1, 1))(t); lastFloor.Load() <= lost {
		t.Fatal("the floor", lastFloor.Load(), "has not passed", lost)
	}
}

// The batch is refused for its number only after one caller has left, and has changed its key again.
func TestBatchTakesNoNewNumberAfterACallerHasLeft(t *testing.T) {
	t.Parallel()
	c, ctx := newLateBatch(t, callsigntest.Start(t, callsigntest.Replicas(1))), testContext(t)
	c.refusesFences.Store(true)
	writes := share(t, c.Client, setCall(c.Client, "a"), setCall(c.Client, "b"))
	c.gate.await(1)
	writes[0].cancel()
	writes[0].expect("unknown")
	later := ok(c.SetValue(ctx, "a", []byte("later")))(t)

	c.deliver()
	writes[1].expect("ok")
	if v := ok(c.GetValue(ctx, "a"))(t); v.Revision != later {
		t.Fatal(v, later)
	}
}

// If the cluster has evicted the key since the fence, only the number keeps the replay from being applied.
func TestReplayStaysBelowTheFloorOfItsFence(t *testing.T) {
	t.Parallel()
	proxy := newProxy(t, callsigntest.Start(t, callsigntest.Replicas(1)))
	lossy := loseFirstBatch(proxy, problem(504, "outcome_unknown"))
	var fenceFloor, replayNumber atomic.Uint64
	c := clientOf(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var id string
		var number, floor uint64
		ok(fmt.Sscan(r.Header.Get("Callsign-Writer"), &id, &number, &floor))(t)
		if isFence(r) {
			fenceFloor.Store(floor)
		} else {
			replayNumber.Store(number)
		}
		lossy(w, r)
	}))
	for _, w := range share(t, c, setCall(c, "a"), setCall(c, "b")) {
		w.expect("ok")
	}
	if replayNumber.Load() >= fenceFloor.Load() {
		t.Fatal(replayNumber.Load(), "is not below", fenceFloor.Load())
	}
}

func TestCancelledBatchDelaysNoWriteInAnotherCluster(t *testing.T) {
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
	c.pointTo(secondIP) // first: a write that the former cluster gets has an unknown outcome
	_, later := background(t, func(ctx context.Context) error { _, err := c.Put(ctx, "a", 2, 2); return err })
	ok(c.Get(ctx, "in/second"))(t)
	result(nil, receive(t, "the later write", later))(t, "ok")
	if e := ok(c.second.Get(ctx, "a"))(t); e.NodeID != 2 {
		t.Fatal(e)
	}
}

// repeatingSession cancels a call of a session. The gate then holds its request and the repetition, and
// the channel gets the lost names.
func repeatingSession(t *testing.T, call func(context.Context, *callsign.Session) error) (*callsign.Client, *callsign.Session, *gate, <-chan string) {
	var isHolding atomic.Bool
	c, g := gated(t, callsigntest.Start(t, callsigntest.Replicas(1)), func(r *http.Request) bool {
		return isHolding.Load() && r.URL.Path == "/api/registry" && r.URL.Query().Has("incarnation")
	})
	lost := make(chan string, 10)
	s := newSession(t, c, callsign.SessionOptions{TTL: long.TTL, OnNameLost: func(name string, _ error) { lost <- name }})
	ok(s.Put(testContext(t), "registered", 1))(t)
	isHolding.Store(true)
	cancel, errs := background(t, func(ctx context.Context) error { return call(ctx, s) })
	g.await(1)
	cancel()
	result(nil, receive(t, "the cancelled call", errs))(t, "unknown")
	g.await(2)
	return c, s, g, lost
}

func TestRepeatedPutOfASessionReplacesNoLaterChange(t *testing.T) {
	t.Parallel()
	c, _, g, lost := repeatingSession(t, func(ctx context.Context, s *callsign.Session) error { return errorOf(s.Put(ctx, "a", 1)) })
	later := ok(c.Put(testContext(t), "a", 2, 2))(t)
	g.open()
	if name := receive(t, "the report", lost); name != "a" {
		t.Fatal(name)
	}
	if e := ok(c.Get(testContext(t), "a"))(t); e != later {
		t.Fatal(e, later)
	}
}

func TestRepeatedPutOfASessionOutlastsChangesOfOtherNames(t *testing.T) {
	t.Parallel()
	c, _, g, _ := repeatingSession(t, func(ctx context.Context, s *callsign.Session) error { return errorOf(s.Put(ctx, "a", 1)) })
	ok(c.Put(testContext(t), "b", 2, 2))(t)
	ok(c.InEnvironment(2).Put(testContext(t), "a", 2, 2))(t)
	ok(c.SetValue(testContext(t), "a", nil))(t)
	g.open()
	eventually(t, "the name is registered", registered(t, c, "a"))
}

func TestRepeatedRemovalOfASessionYieldsOnlyToItsOwner(t *testing.T) {
	t.Parallel()
	remove := func(ctx context.Context, s *callsign.Session) error { return errorOf(s.Remove(ctx, "registered", 1)) }
	ctx := testContext(t)

	c, _, g, _ := repeatingSession(t, remove)
	result(c.Put(ctx, "registered", 2, 2, callsign.IfAbsent()))(t, "refused name_taken")
	g.open()
	eventually(t, "the name is free", func() bool { return !registered(t, c, "registered")() })

	c, s, g, _ := repeatingSession(t, remove)
	ok(c.Put(ctx, "registered", s.NodeID(), 1))(t)
	g.open()
	result(s.Put(ctx, "registered", 2, callsign.IfAbsent()))(t, "refused name_taken") // follows the repetition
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
