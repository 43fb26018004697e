package callsign_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"callsign.example/callsign"
	"callsign.example/callsign/callsigntest"
)

func isBatch(r *http.Request) bool { return r.URL.Path == "/api/batch" }

// peekBody returns the body of a request, and leaves it there.
func peekBody(r *http.Request) string {
	body, _ := io.ReadAll(r.Body)
	r.Body = io.NopCloser(bytes.NewReader(body))
	return string(body)
}

// firstBatch returns a function that is true only for the first batch.
func firstBatch() func(*http.Request) bool {
	var batches atomic.Int32
	return func(r *http.Request) bool { return isBatch(r) && batches.Add(1) == 1 }
}

// loseFirstBatch lets next decide the first batch, and calls lost in place of its response.
func loseFirstBatch(next http.Handler, lost http.HandlerFunc) http.HandlerFunc {
	isFirst := firstBatch()
	return func(w http.ResponseWriter, r *http.Request) {
		if !isFirst(r) {
			next.ServeHTTP(w, r)
			return
		}
		next.ServeHTTP(httptest.NewRecorder(), r)
		lost(w, r)
	}
}

func clientOf(t *testing.T, handler http.Handler) *callsign.Client {
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	return newClient(t, callsign.Config{Endpoints: []string{server.URL}, Timeout: limit})
}

func countingBatches(t *testing.T, box *callsigntest.Sandbox) (*callsign.Client, *atomic.Int32) {
	var batches atomic.Int32
	c, _ := gated(t, box, func(r *http.Request) bool {
		if isBatch(r) {
			batches.Add(1)
		}
		return false
	})
	return c, &batches
}

type writeCall func(context.Context) (revision uint64, _ error)

func putCall(c *callsign.Client, name string, conds ...callsign.Condition) writeCall {
	return func(ctx context.Context) (uint64, error) {
		e, err := c.Put(ctx, name, 1, 1, conds...)
		return e.Revision, err
	}
}

func sessionCall(s *callsign.Session, name string) writeCall {
	return func(ctx context.Context) (uint64, error) {
		e, err := s.Put(ctx, name, 1, callsign.IfAbsent())
		return e.Revision, err
	}
}

func guardedCall(g callsign.Guard, key string) writeCall {
	return func(ctx context.Context) (uint64, error) { return g.SetValue(ctx, key, []byte("first")) }
}

// runningWrite is a call on a goroutine of its own.
type runningWrite struct {
	t        *testing.T
	cancel   func()
	errs     <-chan error
	revision uint64
}

// expect waits for the end of the call, and returns its error.
func (w *runningWrite) expect(want string) error {
	w.t.Helper()
	err := receive(w.t, "the end of a write", w.errs)
	result(nil, err)(w.t, want)
	return err
}

// gather starts the calls, and returns when they wait for SendGathered.
func gather(t *testing.T, c *callsign.Client, calls ...writeCall) (writes []*runningWrite) {
	callsign.GatherWrites(c)
	for _, call := range calls {
		w := &runningWrite{t: t}
		w.cancel, w.errs = background(t, func(ctx context.Context) (err error) {
			w.revision, err = call(ctx)
			return err
		})
		writes = append(writes, w)
		eventually(t, "the write is gathered", func() bool { return callsign.CountGathered(c) == len(writes) })
	}
	return writes
}

// share sends the calls in one request.
func share(t *testing.T, c *callsign.Client, calls ...writeCall) []*runningWrite {
	writes := gather(t, c, calls...)
	callsign.SendGathered(c)
	return writes
}

func TestConcurrentWritesShareRequests(t *testing.T) {
	t.Parallel()
	box, ctx := callsigntest.Start(t, callsigntest.Replicas(1)), testContext(t)
	c, batches := countingBatches(t, box)
	ok(c.Put(ctx, "alone", 1, 1))(t)
	if batches.Load() != 0 {
		t.Fatal("a lone write was sent in a batch")
	}
	direct := box.Client()
	eventually(t, "writes have shared a request", func() bool {
		together(t, 300, func(i int) error {
			in, key, data := uint64(1+i%2), fmt.Sprint(i), bytes.Repeat([]byte{byte(i)}, 17*i)
			e, err := c.InEnvironment(in).Put(ctx, key, 1, uint64(i))
			if stored, _ := direct.InEnvironment(in).Get(ctx, key); err != nil || stored != e {
				return fmt.Errorf("%v is stored as %v: %v", e, stored, err)
			}
			revision, err := c.InEnvironment(in).SetValue(ctx, key, data)
			v, _ := direct.InEnvironment(in).GetValue(ctx, key)
			if err != nil || v.Revision != revision || !bytes.Equal(v.Data, data) {
				return fmt.Errorf("value %s of revision %d is stored at %d: %v", key, revision, v.Revision, err)
			}
			return nil
		})()
		return batches.Load() > 0
	})
}

func TestWritesOfOneNameHaveDifferentRevisions(t *testing.T) {
	t.Parallel()
	c := callsigntest.Start(t, callsigntest.Replicas(1)).Client()
	writes := gather(t, c, putCall(c, "a"), putCall(c, "b"))
	other := ok(c.Put(testContext(t), "a", 1, 2))(t)
	callsign.SendGathered(c)
	writes[0].expect("ok")
	writes[1].expect("ok")
	if writes[0].revision <= other.Revision || writes[0].revision != writes[1].revision {
		t.Fatal(other, writes[0].revision, writes[1].revision)
	}
}

func TestRefusedWriteFailsNoOther(t *testing.T) {
	t.Parallel()
	c, ctx := callsigntest.Start(t, callsigntest.Replicas(1)).Client(), testContext(t)
	holder := ok(c.Put(ctx, "taken", 2, 2))(t)
	writes := gather(t, c, putCall(c, "a", callsign.IfAbsent()), putCall(c, "taken", callsign.IfAbsent()))
	result(c.Put(ctx, "\xff", 1, 1, callsign.IfAbsent()))(t, "refused bad_name")
	result(c.SetValue(ctx, "large", make([]byte, callsign.ValueSizeMax+1)))(t, "refused body_too_large")
	callsign.SendGathered(c)
	writes[0].expect("ok")
	var refused *callsign.RefusedError
	if !errors.As(writes[1].expect("refused name_taken"), &refused) || *refused.Current != holder {
		t.Fatal(refused)
	}
}

func TestForbiddenWriteFailsNoOther(t *testing.T) {
	t.Parallel()
	box := callsigntest.Start(t, callsigntest.Replicas(1), callsigntest.Secure())
	cfg := box.Config()
	cfg.TokenFile = filepath.Join(t.TempDir(), "token")
	replaceFile(t, cfg.TokenFile, command(t, box, "token", "create", "one", "write", "node=1"))
	c := ok(callsign.New(cfg))(t)
	t.Cleanup(c.Close)
	writes := share(t, c, putCall(c, "a"), func(ctx context.Context) (uint64, error) {
		_, err := c.Put(ctx, "b", 2, 1)
		return 0, err
	})
	writes[0].expect("ok")
	writes[1].expect("refused forbidden")
}

func TestWritesTravelAloneWhileConditionsFail(t *testing.T) {
	t.Parallel()
	box, ctx := callsigntest.Start(t, callsigntest.Replicas(1)), testContext(t)
	c, batches := countingBatches(t, box)
	result(c.Put(ctx, "a", 1, 1, callsign.IfRevision(99)))(t, "refused precondition_failed")
	together(t, 200, func(i int) error { _, err := c.Put(ctx, fmt.Sprint(i), 1, 1, callsign.IfAbsent()); return err })()
	if batches.Load() != 0 {
		t.Fatal(batches.Load(), "batches after a refusal")
	}
	for _, w := range share(t, c, putCall(c, "a"), putCall(c, "b")) {
		w.expect("ok")
	}
	together(t, 800, func(i int) error { _, err := c.Put(ctx, fmt.Sprint("x", i), 1, 1, callsign.IfAbsent()); return err })()
	before := batches.Load()
	for _, w := range share(t, c, putCall(c, "c", callsign.IfAbsent()), putCall(c, "d", callsign.IfAbsent())) {
		w.expect("ok")
	}
	if before != 1 || batches.Load() != 2 {
		t.Fatal(before, batches.Load())
	}
}

func TestWritesTravelAloneAfterAFailedSharedRequest(t *testing.T) {
	t.Parallel()
	box := callsigntest.Start(t, callsigntest.Replicas(1))
	for i, failure := range []http.HandlerFunc{
		reply(403, ""), reply(404, ""), reply(413, ""), problem(503, "overloaded"), problem(504, "outcome_unknown"),
		reply(502, ""), reply(200, "{}"), reply(200, `{"revision":1,"results":[{},{}]}`), hangUp,
	} {
		failure, proxy, isFirst := failure, newProxy(t, box), firstBatch()
		c := clientOf(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if isFirst(r) {
				failure(w, r)
			} else {
				proxy.ServeHTTP(w, r)
			}
		})).InEnvironment(uint64(1 + i))
		for _, w := range share(t, c, putCall(c, "a", callsign.IfAbsent()), putCall(c, "b", callsign.IfAbsent())) {
			w.expect("ok")
		}
	}
}

func TestWriteThatIsCancelledWhileItGathersIsNotSent(t *testing.T) {
	t.Parallel()
	c := callsigntest.Start(t, callsigntest.Replicas(1)).Client()
	writes := gather(t, c, putCall(c, "a"), putCall(c, "b"), putCall(c, "c"))
	writes[0].cancel()
	if err := writes[0].expect("unavailable"); !errors.Is(err, context.Canceled) {
		t.Fatal(err)
	}
	callsign.SendGathered(c)
	writes[1].expect("ok")
	writes[2].expect("ok")
	result(c.Get(testContext(t), "a"))(t, "not_found")
}

// abandonBatchOnItsWay cancels one write of a batch that arrives late, and checks that it has no effect.
func abandonBatchOnItsWay(t *testing.T, box *callsigntest.Sandbox) {
	ctx := testContext(t)
	c, g := gated(t, box, firstBatch())
	writes := share(t, c, putCall(c, "a"), putCall(c, "b"))
	g.await(1)
	writes[0].cancel()
	if err := receive(t, "the cancelled write", writes[0].errs); !errors.Is(err, context.Canceled) {
		t.Fatal(err)
	}
	writes[1].expect("ok")
	later := ok(c.Put(ctx, "b", 2, 2))(t)

	g.open()
	eventually(t, "the batch has arrived", func() bool { return g.delivered.Load() == 1 })
	result(c.Get(ctx, "a"))(t, "not_found")
	if e := ok(c.Get(ctx, "b"))(t); e != later {
		t.Fatal(e, later)
	}
}

// abandonAppliedBatch cancels one write of a batch that was applied, and checks that none is applied again.
func abandonAppliedBatch(t *testing.T, box *callsigntest.Sandbox) {
	ctx, direct := testContext(t), box.Client()
	isApplied := make(chan struct{})
	c := clientOf(t, loseFirstBatch(newProxy(t, box), func(_ http.ResponseWriter, r *http.Request) {
		close(isApplied)
		<-r.Context().Done()
	}))
	writes := share(t, c, putCall(c, "c"), putCall(c, "d"))
	receive(t, "the batch", isApplied)
	first := ok(direct.Get(ctx, "d"))(t)
	later := ok(direct.Batch(ctx, callsign.PutOp("c", 2, 2), callsign.PutOp("d", 2, 2)))(t)
	writes[0].cancel()
	if err := receive(t, "the cancelled write", writes[0].errs); errors.Is(err, callsign.ErrUnavailable) {
		t.Fatal(err)
	}
	writes[1].expect("ok")
	if writes[1].revision != first.Revision {
		t.Fatal(writes[1].revision, first)
	}
	for _, e := range later {
		if got := ok(direct.Get(ctx, e.Name))(t); got != *e {
			t.Fatal(got, e)
		}
	}
}

func TestCancelledWriteLeavesItsSharedRequest(t *testing.T) {
	t.Parallel()
	box := callsigntest.Start(t, callsigntest.Replicas(1))
	abandonBatchOnItsWay(t, box)
	abandonAppliedBatch(t, box)
}

func TestSharedWriteKeepsItsDeadline(t *testing.T) {
	t.Parallel()
	box := callsigntest.Start(t, callsigntest.Replicas(1))
	c, g := gated(t, box, func(r *http.Request) bool { return isBatch(r) && strings.Contains(peekBody(r), `"put"`) })
	writes := share(t, c, putCall(c, "patient"), func(ctx context.Context) (uint64, error) {
		ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
		defer cancel()
		return putCall(c, "hasty")(ctx)
	})
	g.await(1)
	if err := receive(t, "the hasty write", writes[1].errs); !errors.Is(err, context.DeadlineExceeded) {
		t.Fatal(err)
	}
	writes[0].expect("ok")
}

func TestWriteWithoutTimeForARecoveryTravelsAlone(t *testing.T) {
	t.Parallel()
	const trip = 300 * time.Millisecond
	proxy := newProxy(t, callsigntest.Start(t, callsigntest.Replicas(1)))
	c := clientOf(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if isBatch(r) {
			t.Error("the writes have shared a request")
		}
		time.Sleep(trip)
		proxy.ServeHTTP(w, r)
	}))
	for range 2 { // the second one knows the round trip
		together(t, 20, func(i int) error {
			_, err := c.Put(timeout(t, 10*trip), fmt.Sprint(i), 1, 1)
			if errors.Is(err, context.DeadlineExceeded) {
				return nil // on an overloaded machine
			}
			return err
		})()
	}
}

func TestSlowSharedRequestOutlastsAFailedAttemptElsewhere(t *testing.T) {
	t.Parallel()
	var failures atomic.Int32
	g := newGate(t, newProxy(t, callsigntest.Start(t, callsigntest.Replicas(1))), isBatch)
	failing := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.Contains(peekBody(r), `"op":"put"`) {
			t.Error("the batch was given up")
		}
		failures.Add(1)
		problem(503, "no_leader")(w, r)
	}))
	t.Cleanup(failing.Close)
	c := newClient(t, callsign.Config{Endpoints: []string{g.url, failing.URL}, Timeout: limit, FixedEndpoints: true})
	writes := share(t, c, putCall(c, "a"), putCall(c, "b"))
	eventually(t, "the other endpoint has failed twice", func() bool { return failures.Load() >= 2 })
	g.open()
	writes[0].expect("ok")
	writes[1].expect("ok")
}

func TestGatheredWritesKeepTheSequenceNumber(t *testing.T) {
	t.Parallel()
	box, ctx := callsigntest.Start(t, callsigntest.Replicas(1)), testContext(t)
	numbers := make(chan string, 100)
	c, _ := gated(t, box, func(r *http.Request) bool {
		if number := r.Header.Get("Callsign-Sequence"); number != "" {
			numbers <- number
		}
		return false
	})
	lock := ok(newSession(t, c, long).Lock(ctx, "job"))(t)
	writes := gather(t, c, guardedCall(lock.Guard, "a"), guardedCall(lock.Guard, "b"))
	ok(lock.SetValue(ctx, "a", nil))(t)
	callsign.SendGathered(c)
	writes[0].expect("ok")
	writes[1].expect("ok")
	if first, second := <-numbers, <-numbers; first != second {
		t.Fatal(first, second)
	}
	result(nil, lock.Release(ctx))(t, "ok")
}

func TestLostRefusalOfASharedRequest(t *testing.T) {
	t.Parallel()
	box := callsigntest.Start(t, callsigntest.Replicas(1))
	ok(box.Client().Put(testContext(t), "taken", 2, 2))(t)
	c := clientOf(t, loseFirstBatch(newProxy(t, box), hangUp))
	writes := share(t, c, putCall(c, "a", callsign.IfAbsent()), putCall(c, "taken", callsign.IfAbsent()))
	writes[0].expect("ok")
	writes[1].expect("refused name_taken")
}

func TestSharedWritesOutlastARestart(t *testing.T) {
	t.Parallel()
	box := callsigntest.Start(t, callsigntest.Replicas(1))
	isApplied, isKilled := make(chan struct{}), make(chan struct{})
	c := clientOf(t, loseFirstBatch(newProxy(t, box), func(w http.ResponseWriter, r *http.Request) {
		close(isApplied)
		<-isKilled
		hangUp(w, r)
	}))
	writes := share(t, c, putCall(c, "a", callsign.IfAbsent()), putCall(c, "b", callsign.IfAbsent()))
	receive(t, "the batch", isApplied)
	box.Kill(1)
	close(isKilled)
	box.Restart(1)
	writes[0].expect("ok")
	writes[1].expect("ok")
}

// The proxy lets nothing settle the batch, so only its numbers keep it from being applied.
func TestAbandonedGuardedWritesAreNotAppliedLater(t *testing.T) {
	t.Parallel()
	box, ctx := callsigntest.Start(t, callsigntest.Replicas(1)), testContext(t)
	proxy, isFirst := newProxy(t, box), firstBatch()
	g := newGate(t, proxy, isBatch)
	late := proxyTo(t, g.url)
	c := clientOf(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if isFirst(r) {
			late.ServeHTTP(w, r)
		} else if isBatch(r) {
			problem(503, "no_leader")(w, r)
		} else {
			proxy.ServeHTTP(w, r)
		}
	}))
	lock := ok(newSession(t, c, long).Lock(ctx, "job"))(t)
	writes := share(t, c, guardedCall(lock.Guard, "a"), guardedCall(lock.Guard, "b"))
	g.await(1)
	for _, w := range writes {
		w.cancel()
		w.expect("unknown")
	}
	later := ok(lock.SetValue(ctx, "a", []byte("later")))(t)

	g.open()
	eventually(t, "the batch has arrived", func() bool { return g.delivered.Load() == 1 })
	if v := ok(c.GetValue(ctx, "a"))(t); v.Revision != later {
		t.Fatal(v, later)
	}
	result(nil, lock.Release(ctx))(t, "ok")
}

func TestSharedWritesOfAFormerLeader(t *testing.T) {
	t.Parallel()
	c, ctx := callsigntest.Start(t, callsigntest.Replicas(1)).Client(), testContext(t)
	_ = c.Lead(ctx, "job", callsign.LeadOptions{TTL: long.TTL}, func(work context.Context, _ uint64) error {
		g := callsign.Leadership(work)
		writes := gather(t, c, guardedCall(g, "a"), guardedCall(g, "b"))
		ok(c.Remove(ctx, "job"))(t)
		callsign.SendGathered(c)
		for _, w := range writes {
			if err := w.expect("refused lock_not_held"); !errors.Is(err, callsign.ErrLeadershipLost) {
				t.Error(err)
			}
		}
		return nil
	})
	result(c.GetValue(ctx, "a"))(t, "not_found")
}

func TestSessionCompletesAbandonedSharedPuts(t *testing.T) {
	t.Parallel()
	box, ctx := callsigntest.Start(t, callsigntest.Replicas(1)), testContext(t)
	c, g := gated(t, box, firstBatch())
	s := newSession(t, c, long)
	writes := share(t, c, sessionCall(s, "removed"), sessionCall(s, "kept"))
	g.await(1)
	writes[0].cancel()
	receive(t, "the cancelled write", writes[0].errs)
	writes[1].expect("ok")
	if _, err := s.Remove(ctx, "removed", 1); err != nil && !errors.Is(err, callsign.ErrNotFound) {
		t.Fatal(err)
	}

	g.open()
	eventually(t, "the batch has arrived", func() bool { return g.delivered.Load() == 1 })
	result(c.Get(ctx, "removed"))(t, "not_found")
}

func TestSessionKeepsNamesOfAnAppliedBatch(t *testing.T) {
	t.Parallel()
	box, ctx := callsigntest.Start(t, callsigntest.Replicas(1)), testContext(t)
	isApplied := make(chan struct{})
	var isDown atomic.Bool
	lossy := loseFirstBatch(newProxy(t, box), func(_ http.ResponseWriter, r *http.Request) {
		isDown.Store(true)
		close(isApplied)
		<-r.Context().Done()
	})
	c := clientOf(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if isBatch(r) && isDown.Load() {
			problem(503, "no_leader")(w, r)
		} else {
			lossy(w, r)
		}
	}))
	s := newSession(t, c, callsign.SessionOptions{TTL: long.TTL, OnNameLost: func(name string, err error) {
		t.Error(name, err)
	}})
	writes := share(t, c, sessionCall(s, "a"), sessionCall(s, "b"))
	receive(t, "the batch", isApplied)
	for _, w := range writes {
		w.cancel()
		w.expect("unknown")
	}
	isDown.Store(false)
	ok(s.Remove(ctx, "b", 1))(t)
	revoke(t, box, s.NodeID())
	result(nil, s.SetAttributes(ctx, nil))(t, "ok") // notices the loss
	eventually(t, "the name is back", registered(t, c, "a"))
	result(c.Get(ctx, "b"))(t, "not_found")
}

func TestSharedWritesAreNotSettledInAnotherCluster(t *testing.T) {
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
	c.pointTo(secondIP)
	ok(c.Get(ctx, "in/second"))(t)
	for _, w := range writes {
		w.expect("unknown")
	}
	result(c.Get(ctx, "a"))(t, "not_found")
}
