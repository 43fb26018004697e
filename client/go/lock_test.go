package callsign_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"callsign.example/callsign"
	"callsign.example/callsign/callsigntest"
)

// long is a TTL that no test outlasts. With it, only the long poll brings news in time.
var long = callsign.SessionOptions{TTL: 10 * time.Minute}

func isLockRequest(r *http.Request) bool {
	return r.Method == http.MethodPost && r.URL.Path == "/api/locks"
}

func isTicketList(r *http.Request) bool {
	return r.Method == http.MethodGet && strings.HasSuffix(r.URL.Path, "/locks")
}

// tickets returns the states of the tickets on a name, with spaces between them.
func tickets(t *testing.T, box *callsigntest.Sandbox, name string) string {
	t.Helper()
	resp := ok(http.Get(box.Endpoints[0] + "/api/locks?name=" + url.QueryEscape(name)))(t)
	defer resp.Body.Close()
	var body struct{ Locks []struct{ State string } }
	result(nil, json.NewDecoder(resp.Body).Decode(&body))(t, "ok")
	if resp.StatusCode != http.StatusOK {
		return resp.Status
	}
	var states []string
	for _, ticket := range body.Locks {
		states = append(states, ticket.State)
	}
	return strings.Join(states, " ")
}

func awaitTickets(t *testing.T, box *callsigntest.Sandbox, name, want string) {
	t.Helper()
	var got string
	if !poll(func() bool { got = tickets(t, box, name); return got == want }) {
		t.Fatalf("the tickets on %q are %q, want %q", name, got, want)
	}
}

// waiter is a call of Lock in the background.
type waiter struct {
	locks  chan *callsign.Lock
	errs   <-chan error
	cancel func()
}

func startLock(t *testing.T, s *callsign.Session, name string) waiter {
	w := waiter{locks: make(chan *callsign.Lock, 1)}
	w.cancel, w.errs = background(t, func(ctx context.Context) error {
		l, err := s.Lock(ctx, name)
		if err == nil {
			w.locks <- l
		}
		return err
	})
	return w
}

func (w waiter) granted(t *testing.T) *callsign.Lock {
	t.Helper()
	result(nil, receive(t, "the end of Lock", w.errs))(t, "ok")
	return <-w.locks
}

func release(t *testing.T, l *callsign.Lock) {
	t.Helper()
	result(nil, l.Release(testContext(t)))(t, "ok")
}

func awaitLoss(t *testing.T, ctx context.Context, want error) {
	t.Helper()
	receive(t, "the loss", ctx.Done())
	if cause := callsign.Cause(ctx); !errors.Is(cause, want) || ctx.Err() != context.Canceled {
		t.Fatalf("got %v with the cause %v, want %v", ctx.Err(), cause, want)
	}
}

// ask sends a request for which the client has no call.
func ask(t *testing.T, box *callsigntest.Sandbox, method, path, body string) {
	t.Helper()
	r := ok(http.NewRequest(method, box.Endpoints[0]+path, strings.NewReader(body)))(t)
	resp := ok(http.DefaultClient.Do(r))(t)
	resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		t.Fatal(resp.Status)
	}
}

func TestLocksAreGrantedInOrder(t *testing.T) {
	t.Parallel()
	box, ctx := callsigntest.Start(t, callsigntest.Replicas(1)), testContext(t)
	c := box.Client()
	s := newSession(t, c, callsign.SessionOptions{TTL: long.TTL, Attributes: map[string]string{"zone": "a"}})
	wait, cancel := context.WithCancel(ctx)
	held := ok(s.Lock(wait, "a"))(t)
	cancel()
	if e := ok(c.Get(ctx, "a"))(t); e.Revision != held.Token() || e.NodeID != s.NodeID() || held.Context().Err() != nil {
		t.Fatal(e, held.Token(), held.Context().Err())
	}
	_, err := s.TryLock(ctx, "a")
	var refused *callsign.RefusedError
	if result(nil, err)(t, "refused name_taken"); !errors.As(err, &refused) || refused.Current.Revision != held.Token() {
		t.Fatal(err)
	}
	result(s.Lock(ctx, "\xff"))(t, "refused bad_name")
	release(t, ok(newSession(t, c.InEnvironment(2), long).TryLock(ctx, "a"))(t))

	var waiters []waiter
	for i, session := range []*callsign.Session{newSession(t, c, long), s, newSession(t, c, long)} {
		waiters = append(waiters, startLock(t, session, "a"))
		awaitTickets(t, box, "a", "held"+strings.Repeat(" waiting", i+1))
	}
	for _, w := range waiters {
		release(t, held)
		next := w.granted(t)
		release(t, held) // must not end the next grant
		if held.Context().Err() == nil || next.Token() <= held.Token() {
			t.Fatal(held.Context().Err(), held.Token(), next.Token())
		}
		held = next
	}
	release(t, held)
	result(c.Get(ctx, "a"))(t, "not_found")

	hasAttributes := func(zone string) bool {
		got := ok(c.Node(ctx, s.NodeID()))(t).Attributes
		return len(got) == 3 && got["zone"] == zone && got["callsign.pid"] == fmt.Sprint(os.Getpid()) &&
			got["callsign.host"] == ok(os.Hostname())(t)
	}
	eventually(t, "the node shows host and pid", func() bool { return hasAttributes("a") })
	if result(nil, s.SetAttributes(ctx, map[string]string{"zone": "b"}))(t, "ok"); !hasAttributes("b") {
		t.Fatal("SetAttributes has removed host and pid")
	}
	full := map[string]string{}
	for i := range 15 {
		full[fmt.Sprint(i)] = "x"
	}
	result(nil, s.SetAttributes(ctx, full))(t, "ok")

	// Host and pid would fit only if attributes had no overhead.
	identity := "callsign.host" + ok(os.Hostname())(t) + "callsign.pid" + fmt.Sprint(os.Getpid())
	quarter := strings.Repeat("x", 255) // of the limit, together with its name
	large := map[string]string{"a": quarter, "b": quarter, "c": quarter, "d": quarter[len(identity):]}
	result(nil, s.SetAttributes(ctx, large))(t, "ok")
}

func TestLostLockBlocksUntilItIsReleased(t *testing.T) {
	t.Parallel()
	box, ctx := callsigntest.Start(t, callsigntest.Replicas(1)), testContext(t)
	c := box.Client()
	s, other := newSession(t, c, long), newSession(t, c, long)
	backup := t.TempDir() + "/backup"
	command(t, box, "snapshot", "save", backup)
	kept := ok(s.Lock(ctx, "kept"))(t)
	held := ok(s.Lock(ctx, "a"))(t)
	ok(c.Remove(ctx, "a"))(t)
	awaitLoss(t, held.Context(), callsign.ErrNameRemoved)
	result(other.TryLock(ctx, "a"))(t, "refused name_claimed")
	next := startLock(t, other, "a")
	awaitTickets(t, box, "a", "lost waiting")
	release(t, held)
	release(t, next.granted(t))
	if kept.Context().Err() != nil {
		t.Fatal("another lock of the session was lost")
	}

	command(t, box, "snapshot", "restore", backup, "--replace")
	receive(t, "the loss by a restore", kept.Context().Done())
	result(other.TryLock(ctx, "kept"))(t, "refused name_claimed")
	ok(s.Put(ctx, "of the next incarnation", 1))(t)
	release(t, kept)
	awaitTickets(t, box, "kept", "")
}

func TestLocksAfterTheLeaseHasEnded(t *testing.T) {
	t.Parallel()
	box, ctx := callsigntest.Start(t, callsigntest.Replicas(1)), testContext(t)
	c := box.Client()
	s := newSession(t, c, long)
	blocker := ok(newSession(t, c, long).Lock(ctx, "b"))(t)
	held, next := ok(s.Lock(ctx, "a"))(t), startLock(t, s, "b")
	awaitTickets(t, box, "b", "held waiting")
	before := s.Incarnation()

	revoke(t, box, s.NodeID())
	awaitLoss(t, held.Context(), callsign.ErrLeaseEnded)
	eventually(t, "the session has a new lease", func() bool { return s.Incarnation() > before })
	awaitTickets(t, box, "b", "held waiting")
	again := ok(s.Lock(ctx, "a"))(t)
	release(t, held)
	release(t, blocker)
	release(t, next.granted(t))
	if e := ok(c.Get(ctx, "a"))(t); e.Revision != again.Token() {
		t.Fatal(e, again.Token())
	}
}

func TestLockOfReplacedSession(t *testing.T) {
	t.Parallel()
	box, ctx := callsigntest.Start(t, callsigntest.Replicas(1)), testContext(t)
	s := newSession(t, box.Client(), long)
	held := ok(s.Lock(ctx, "a"))(t)
	replaceIncarnation(t, box, s.NodeID())
	awaitLoss(t, held.Context(), callsign.ErrLeaseEnded)
	receive(t, "the end of the session", s.Done())
	if _, err := s.Lock(ctx, "b"); !errors.Is(err, callsign.ErrSessionEnded) {
		t.Fatal(err)
	}
	awaitTickets(t, box, "a", "expiring")
	release(t, held)
	awaitTickets(t, box, "a", "")
}

func TestCancelledLockIsReleased(t *testing.T) {
	t.Parallel()
	box, ctx := callsigntest.Start(t, callsigntest.Replicas(1)), testContext(t)
	c, g := gated(t, box, isLockRequest)
	s := newSession(t, c, long)
	cancelled := func(w waiter) {
		t.Helper()
		w.cancel()
		if err := receive(t, "the end of Lock", w.errs); err != context.Canceled {
			t.Fatal(err)
		}
	}
	inFlight := startLock(t, s, "a")
	g.await(1)
	cancelled(inFlight)
	result(s.TryLock(timeout(t, 50*time.Millisecond), "a"))(t, "unavailable")
	g.open()
	eventually(t, "an acquire has arrived", func() bool { return g.delivered.Load() >= 2 })

	held := ok(newSession(t, box.Client(), long).Lock(ctx, "a"))(t)
	awaitTickets(t, box, "a", "held")
	queued := startLock(t, s, "a")
	awaitTickets(t, box, "a", "held waiting")
	cancelled(queued)
	awaitTickets(t, box, "a", "held")

	// A release continues after its call has given up.
	if err := held.Release(held.Context()); err != nil {
		result(nil, err)(t, "unknown")
	}
	awaitTickets(t, box, "a", "")
}

func TestLateAcquireIsReleased(t *testing.T) {
	t.Parallel()
	box, ctx := callsigntest.Start(t, callsigntest.Replicas(1)), testContext(t)
	var requests atomic.Int32
	g := newGate(t, newProxy(t, box), func(r *http.Request) bool { return isLockRequest(r) && requests.Add(1) == 1 })
	c := newClient(t, callsign.Config{Endpoints: []string{g.url, g.url}, Timeout: limit})
	s := newSession(t, c, callsign.SessionOptions{TTL: 3 * time.Second})
	w := startWatch(t, box.Client(), "a")
	w.expect("synced")
	release(t, ok(s.Lock(ctx, "a"))(t))
	w.expect("put a", "remove a")
	g.open()
	w.expect("put a", "remove a")
}

func TestCloseWhileWorkRuns(t *testing.T) {
	t.Parallel()
	box, ctx := callsigntest.Start(t, callsigntest.Replicas(1)), testContext(t)
	c := box.Client()
	s, other := newSession(t, c, long), newSession(t, c, long)
	ok(s.Put(ctx, "plain", 1))(t)
	first, second := ok(s.Lock(ctx, "a"))(t), ok(s.Lock(ctx, "b"))(t)
	own := startLock(t, s, "a")
	awaitTickets(t, box, "a", "held waiting")
	next := startLock(t, other, "a")
	awaitTickets(t, box, "a", "held waiting waiting")

	result(nil, s.Close())(t, "ok")
	if err := receive(t, "the end of Lock", own.errs); err != callsign.ErrSessionEnded {
		t.Fatal(err)
	}
	if got := tickets(t, box, "a"); got != "held waiting" || first.Context().Err() == nil {
		t.Fatal(got, first.Context().Err())
	}
	awaitLoss(t, first.Context(), callsign.ErrSessionEnded)
	release(t, first)
	release(t, next.granted(t))
	result(other.TryLock(ctx, "b"))(t, "refused name_taken")
	release(t, second)
	if list := ok(c.List(ctx, ""))(t); len(list) != 0 {
		t.Fatal("the last release has not ended the lease:", list)
	}
}

func TestReleaseIsRetriedAfterClose(t *testing.T) {
	t.Parallel()
	box, ctx := callsigntest.Start(t, callsigntest.Replicas(1)), testContext(t)
	proxy := newProxy(t, box)
	var failures atomic.Int32
	c := fake(t, func(w http.ResponseWriter, r *http.Request) {
		if isLockRequest(r) && failures.Add(-1) >= 0 {
			w.WriteHeader(http.StatusNotFound) // as from a gateway without a route
			return
		}
		proxy.ServeHTTP(w, r)
	})
	s := newSession(t, c, long)
	first, second := ok(s.Lock(ctx, "a"))(t), ok(s.Lock(ctx, "b"))(t)
	result(nil, s.Close())(t, "ok")
	failures.Store(2)
	release(t, first)
	awaitTickets(t, box, "a", "")
	release(t, second)
}

func TestClosedClientDoesNotRetryLaterReleases(t *testing.T) {
	t.Parallel()
	box, ctx := callsigntest.Start(t, callsigntest.Replicas(1)), testContext(t)
	proxy := newProxy(t, box)
	var isDown atomic.Bool
	c := fake(t, func(w http.ResponseWriter, r *http.Request) {
		if isLockRequest(r) && isDown.Load() {
			w.WriteHeader(http.StatusNotFound)
			return
		}
		proxy.ServeHTTP(w, r)
	})
	s := newSession(t, c, long)
	first, second := ok(s.Lock(ctx, "a"))(t), ok(s.Lock(ctx, "b"))(t)
	result(nil, s.Close())(t, "ok")
	c.Close()

	isDown.Store(true)
	patience := timeout(t, limit/2)
	if err := first.Release(patience); err == nil || patience.Err() != nil {
		t.Fatal("the release has not given up by itself:", err)
	}
	isDown.Store(false)
	release(t, second)
}

func TestCloseKeepsLocksThatMayBeInUse(t *testing.T) {
	t.Parallel()
	box, ctx := callsigntest.Start(t, callsigntest.Replicas(1)), testContext(t)
	c, backup := box.Client(), t.TempDir()+"/backup"
	command(t, box, "snapshot", "save", backup)

	shared := newSession(t, c, long)
	own := ok(shared.Lock(ctx, "own"))(t)
	ask(t, box, http.MethodPost, "/api/locks",
		fmt.Sprintf(`{"node_id":%d,"acquire":[{"name":"foreign","process_id":7}]}`, shared.NodeID()))
	ok(c.Remove(ctx, "own"))(t)
	awaitLoss(t, own.Context(), callsign.ErrNameRemoved) // so the poll has listed both tickets
	release(t, own)
	result(nil, shared.Close())(t, "ok")
	awaitTickets(t, box, "foreign", "held")

	s := newSession(t, c, long)
	former := ok(s.Lock(ctx, "former"))(t)
	command(t, box, "snapshot", "restore", backup, "--replace")
	ok(s.Put(ctx, "of the next incarnation", 1))(t)
	result(nil, s.Close())(t, "ok")
	awaitTickets(t, box, "former", "expiring")
	release(t, former)
	awaitTickets(t, box, "former", "")
}

// Heartbeats prove the locks without the long poll, and one that is lost does not end the others.
func TestLocksWithoutLongPoll(t *testing.T) {
	t.Parallel()
	const ttl = 3 * time.Second
	box, ctx := callsigntest.Start(t, callsigntest.Replicas(1)), testContext(t)
	proxy := newProxy(t, box)
	var lists atomic.Int32
	c := fake(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Has("wait") {
			w.WriteHeader(http.StatusBadGateway)
			return
		}
		if isTicketList(r) {
			lists.Add(1)
		}
		proxy.ServeHTTP(w, r)
	})
	s := newSession(t, c, callsign.SessionOptions{TTL: ttl})
	first, second := ok(s.Lock(ctx, "a"))(t), startLock(t, s, "a")
	awaitTickets(t, box, "a", "held waiting")
	release(t, first)
	kept, removed := second.granted(t), ok(s.Lock(ctx, "b"))(t)
	ok(c.Remove(ctx, "b"))(t)
	receive(t, "the loss", removed.Context().Done())
	before := lists.Load()
	eventually(t, "a lease has passed", func() bool { return lists.Load() > before+6 })
	if kept.Context().Err() != nil {
		t.Fatal("the other lock was lost")
	}
}

func TestLocksInAnOutage(t *testing.T) {
	t.Parallel()
	box, ctx := callsigntest.Start(t), testContext(t)
	s := newSession(t, box.Client(), callsign.SessionOptions{TTL: 3 * time.Second})
	box.LoseResponse()
	held := ok(s.Lock(ctx, "a"))(t)
	next := startLock(t, newSession(t, box.Client(), callsign.SessionOptions{TTL: 3 * time.Second}), "a")
	awaitTickets(t, box, "a", "held waiting")
	derived, cancel := context.WithCancel(held.Context())
	defer cancel()

	box.LoseQuorum()
	awaitLoss(t, derived, callsign.ErrNoProof)
	result(nil, held.Release(timeout(t, 100*time.Millisecond)))(t, "unknown")
	result(s.TryLock(timeout(t, 100*time.Millisecond), "b"))(t, "unavailable")
	late := startLock(t, s, "b")
	box.Heal()
	release(t, next.granted(t))
	release(t, late.granted(t))
}

func TestLockWaitsForClaim(t *testing.T) {
	t.Parallel()
	box, ctx := callsigntest.Start(t, callsigntest.Replicas(1)), testContext(t)
	c, g := gated(t, box, isLockRequest)
	g.open()
	_, claim, err := c.Claim(ctx, "a", 1, callsign.ClaimOptions{TTL: time.Minute})
	result(nil, err)(t, "ok")
	w := startLock(t, newSession(t, c, long), "a")
	g.await(2)
	result(nil, claim.Abort(ctx))(t, "ok")
	release(t, w.granted(t))
}

func TestLocksWithARevokedToken(t *testing.T) {
	t.Parallel()
	m, ctx := startManaged(t), testContext(t)
	c := newClient(t, m.cfg)
	s := newSession(t, c, callsign.SessionOptions{TTL: 3 * time.Second})
	held := ok(s.Lock(ctx, "held"))(t)
	ok(c.Put(ctx, "leader", 1, 1))(t)
	_, errs := campaign(t, c, 6*time.Second)
	eventually(t, "the candidate has a node", func() bool { return strings.Count(m.run("node", "list"), "up") == 2 })

	m.run("token", "revoke", "app")
	result(nil, receive(t, "the end of Lead", errs))(t, "refused unauthorized")
	result(s.Lock(ctx, "a"))(t, "refused unauthorized")
	receive(t, "the loss", held.Context().Done())
	result(nil, held.Release(ctx))(t, "refused unauthorized")

	replaceFile(t, m.cfg.TokenFile, m.run("token", "create", "next", "write"))
	release(t, ok(s.Lock(ctx, "a"))(t))
}

// This test is not parallel, because it counts the goroutines of the process.
func TestManyLocksAreCheap(t *testing.T) {
	const count = 5000
	box, ctx := callsigntest.Start(t, callsigntest.Replicas(1)), testContext(t)
	var requests, connections atomic.Int32
	var ports sync.Map
	c, _ := gated(t, box, func(r *http.Request) bool {
		if _, known := ports.LoadOrStore(r.RemoteAddr, true); !known {
			connections.Add(1)
		}
		requests.Add(1)
		return false
	})
	// The first names give the largest requests.
	name := func(i int) string {
		if i < 300 {
			return fmt.Sprint(i, strings.Repeat("\x01", 1000))
		}
		return fmt.Sprint(i)
	}
	lockAll := func(s *callsign.Session) ([]*callsign.Lock, func()) {
		locks := make([]*callsign.Lock, count)
		return locks, together(t, count, func(i int) (err error) {
			locks[i], err = s.Lock(ctx, name(i))
			return err
		})
	}
	releaseAll := func(locks []*callsign.Lock) {
		together(t, count, func(i int) error { return locks[i].Release(ctx) })()
	}
	goroutines := runtime.NumGoroutine()
	first, wait := lockAll(newSession(t, c, long))
	wait()
	eventually(t, "the locks need no goroutines", func() bool { return runtime.NumGoroutine() < goroutines+100 })
	second, wait := lockAll(newSession(t, c, long))
	awaitTickets(t, box, name(count-1), "held waiting")
	releaseAll(first)
	wait()
	releaseAll(second)
	if requests.Load() > count/2 || connections.Load() > 20 {
		t.Fatal(requests.Load(), "requests on", connections.Load(), "connections")
	}
}

// The changes do not list a ticket that another client has released.
func TestLockReleasedByAnotherClientIsLost(t *testing.T) {
	t.Parallel()
	box, ctx := callsigntest.Start(t, callsigntest.Replicas(1)), testContext(t)
	c := box.Client()
	s := newSession(t, c, callsign.SessionOptions{})
	kept, released := ok(s.Lock(ctx, "kept"))(t), ok(s.Lock(ctx, "a"))(t)
	e := ok(c.Get(ctx, "a"))(t)
	ask(t, box, http.MethodPost, "/api/locks",
		fmt.Sprintf(`{"node_id":%d,"release":[{"name":"a","process_id":%d}]}`, e.NodeID, e.ProcessID))
	awaitLoss(t, released.Context(), callsign.ErrNameRemoved)
	result(nil, kept.Context().Err())(t, "ok")
}

func TestOnlyWaitersSendShortPolls(t *testing.T) {
	t.Parallel()
	box := callsigntest.Start(t, callsigntest.Replicas(1))
	held := startLock(t, newSession(t, box.Client(), long), "a").granted(t)
	var wait atomic.Value // of the last poll
	g := newGate(t, proxyTo(t, box.Endpoints[0]), func(r *http.Request) bool {
		if isTicketList(r) {
			wait.Store(r.URL.Query().Get("wait"))
		}
		return false
	})
	s := newSession(t, newClient(t, callsign.Config{Endpoints: []string{g.url}}), long)
	w := startLock(t, s, "a")
	eventually(t, "the polls are short", func() bool { return wait.Load() == "2" })
	release(t, held)
	granted := w.granted(t)
	eventually(t, "the polls are long", func() bool { return wait.Load() == "30" })
	release(t, granted)
}
