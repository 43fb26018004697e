package callsign_test

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"callsign.example/callsign"
	"callsign.example/callsign/callsigntest"
)

// term is one call of a leader's work, which returns only when finish is called.
type term struct {
	ctx    context.Context
	token  uint64
	finish func()
}

func campaign(t *testing.T, c *callsign.Client, ttl time.Duration) (terms <-chan term, errs <-chan error) {
	begun := make(chan term, 1)
	_, errs = background(t, func(testCtx context.Context) error {
		return c.Lead(testCtx, "leader", callsign.LeadOptions{TTL: ttl}, func(ctx context.Context, token uint64) error {
			finished, finish := context.WithCancel(testCtx)
			defer finish()
			begun <- term{ctx, token, finish}
			<-finished.Done()
			return nil
		})
	})
	return begun, errs
}

// holder waits until the name has a holder other than the node.
func holder(t *testing.T, c *callsign.Client, not uint64) (e callsign.Entry) {
	t.Helper()
	eventually(t, "the name has a new holder", func() bool {
		var err error
		e, err = c.Get(testContext(t), "leader")
		return err == nil && e.NodeID != not
	})
	return e
}

func newProxy(t *testing.T, box *callsigntest.Sandbox) http.Handler {
	return proxyTo(t, box.Endpoints[0])
}

// singletonHost returns the host of the only singleton's holder.
func singletonHost(t *testing.T, box *callsigntest.Sandbox) string {
	t.Helper()
	resp := ok(http.Get(box.Endpoints[0] + "/api/singletons"))(t)
	defer resp.Body.Close()
	var body struct {
		Singletons []struct{ Holder struct{ Host string } }
	}
	result(nil, json.NewDecoder(resp.Body).Decode(&body))(t, "ok")
	if len(body.Singletons) != 1 {
		t.Fatal(resp.Status, body)
	}
	return body.Singletons[0].Holder.Host
}

func TestLeadWaitsForRemovedLeader(t *testing.T) {
	t.Parallel()
	box := callsigntest.Start(t, callsigntest.Replicas(1))
	c, backup := box.Client(), t.TempDir()+"/backup"
	command(t, box, "snapshot", "save", backup)
	for _, takeAway := range []func(){
		func() { ok(c.Remove(testContext(t), "leader"))(t) },
		func() { command(t, box, "snapshot", "restore", backup, "--replace") },
	} {
		terms, errs := campaign(t, c, 10*time.Minute)
		first := receive(t, "the first leader", terms)
		entry := holder(t, c, 0)
		attributes := ok(c.Node(testContext(t), entry.NodeID))(t).Attributes
		if attributes["callsign.lead"] != "1" || attributes["callsign.pid"] != strconv.Itoa(os.Getpid()) {
			t.Fatal(attributes)
		}
		if host := singletonHost(t, box); host != ok(os.Hostname())(t) {
			t.Fatalf("the singleton runs on %q", host)
		}
		takeAway()
		receive(t, "the cancellation", first.ctx.Done())

		// This candidate never saw the first leader.
		terms, nextErrs := campaign(t, c, 10*time.Minute)
		eventually(t, "the candidate waits", func() bool { return strings.HasSuffix(tickets(t, box, "leader"), " waiting") })
		first.finish()
		if err := receive(t, "the end of Lead", errs); err != callsign.ErrLeadershipLost {
			t.Fatal(err)
		}
		second := receive(t, "the second leader", terms)
		if first.token != entry.Revision || second.token <= first.token {
			t.Fatal(entry, first.token, second.token)
		}
		second.finish()
		result(nil, receive(t, "the end of Lead", nextErrs))(t, "ok")
		awaitTickets(t, box, "leader", "")
	}
}

// A restore ends the lease of a waiting candidate, and may hide a leader that is cut off.
func TestLeadWaitsAfterRestore(t *testing.T) {
	t.Parallel()
	const ttl = 3 * time.Second
	box := callsigntest.Start(t, callsigntest.Replicas(1))
	backup := t.TempDir() + "/backup"
	command(t, box, "snapshot", "save", backup)
	ok(box.Client().Put(testContext(t), "leader", 1, 1))(t)
	terms, _ := campaign(t, box.Client(), ttl)
	awaitTickets(t, box, "leader", "registered waiting")
	restored := time.Now()
	command(t, box, "snapshot", "restore", backup, "--replace")
	receive(t, "the leader", terms)
	if time.Since(restored) < ttl {
		t.Fatal("the leader began within a lease from before the restore")
	}
}

// A cluster that does not know the lock must not extend the leadership, though heartbeats succeed.
func TestLeadNeedsProof(t *testing.T) {
	t.Parallel()
	box := callsigntest.Start(t, callsigntest.Replicas(1))
	proxy := newProxy(t, box)
	for _, list := range []http.HandlerFunc{
		reply(http.StatusOK, `{"locks":[],"after":0,"more":false}`), reply(http.StatusBadGateway, ""),
	} {
		var forgotten atomic.Bool
		c := fake(t, func(w http.ResponseWriter, r *http.Request) {
			switch {
			case forgotten.Load() && strings.HasSuffix(r.URL.Path, "/heartbeat"):
				reply(http.StatusOK, `{"ttl_ms":2000}`)(w, r)
			case forgotten.Load() && isTicketList(r) && !r.URL.Query().Has("wait"):
				list(w, r)
			default:
				proxy.ServeHTTP(w, r)
			}
		})
		terms, errs := campaign(t, c, 2*time.Second)
		leader := receive(t, "the leader", terms)
		forgotten.Store(true)
		receive(t, "the cancellation", leader.ctx.Done())
		leader.finish()
		if err := receive(t, "the end of Lead", errs); err != callsign.ErrLeadershipLost {
			t.Fatal(err)
		}
	}
}

func TestLeadRespectsShorterTTL(t *testing.T) {
	t.Parallel()
	proxy := newProxy(t, callsigntest.Start(t, callsigntest.Replicas(1)))
	var isCutOff atomic.Bool
	c := fake(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPut && strings.HasPrefix(r.URL.Path, "/api/nodes/") {
			const lease = `{"ttl_ms":2000}`
			r.Body, r.ContentLength = io.NopCloser(strings.NewReader(lease)), int64(len(lease))
		}
		if isTicketList(r) || isCutOff.Load() {
			w.WriteHeader(http.StatusBadGateway)
		} else {
			proxy.ServeHTTP(w, r)
		}
	})
	terms, _ := campaign(t, c, long.TTL)
	leader := receive(t, "the leader", terms)
	isCutOff.Store(true)
	awaitLoss(t, leader.ctx, callsign.ErrNoProof)
	isCutOff.Store(false)
}

func TestLeadReleasesAfterOutage(t *testing.T) {
	t.Parallel()
	box := callsigntest.Start(t, callsigntest.Replicas(1))
	terms, errs := campaign(t, box.Client(), 10*time.Minute)
	leader := receive(t, "the leader", terms)
	box.Kill(1)
	leader.finish()
	result(nil, receive(t, "the end of Lead", errs))(t, "ok")
	box.Heal()
	awaitTickets(t, box, "leader", "")
}

func TestLeadRetriesAtTheLimit(t *testing.T) {
	t.Parallel()
	box := callsigntest.Start(t, callsigntest.Replicas(1))
	proxy := newProxy(t, box)
	var acquires atomic.Int32
	c := fake(t, func(w http.ResponseWriter, r *http.Request) {
		if isLockRequest(r) && acquires.Add(1) <= 3 {
			reply(http.StatusOK, `{"acquire":[{"state":"refused","code":"too_many_locks"}]}`)(w, r)
		} else {
			proxy.ServeHTTP(w, r)
		}
	})
	result(newSession(t, c, long).Lock(testContext(t), "leader"))(t, "refused too_many_locks")
	terms, _ := campaign(t, c, time.Minute)
	receive(t, "the leader", terms)
}

func TestLeadEnds(t *testing.T) {
	t.Parallel()
	box := callsigntest.Start(t)
	c := box.Client()
	box.LoseResponse()
	terms, errs := campaign(t, c, time.Minute)
	first := receive(t, "the leader", terms)
	if err := c.Lead(timeout(t, 300*time.Millisecond), "leader", callsign.LeadOptions{}, nil); err != context.DeadlineExceeded {
		t.Fatal(err)
	}
	awaitTickets(t, box, "leader", "held")
	if err := c.Lead(testContext(t), "leader", callsign.LeadOptions{TTL: time.Millisecond}, nil); !errors.Is(err, callsign.ErrRefused) {
		t.Fatal(err)
	}
	revoke(t, box, holder(t, c, 0).NodeID)
	receive(t, "the cancellation after the lease ended", first.ctx.Done())
	first.finish()
	receive(t, "the end of Lead", errs)

	terms, errs = campaign(t, c, 2*time.Second)
	second := receive(t, "the leader", terms)
	if e, err := c.Get(testContext(t), "leader"); err == nil { // else the lease has expired by itself
		box.Expire(e.NodeID)
	}
	if second.ctx.Err() == nil {
		t.Fatal("the leader outlived its lease")
	}
	second.finish()
	receive(t, "the end of Lead", errs)

	terms, _ = campaign(t, c, 2*time.Second)
	derived, cancel := context.WithCancel(receive(t, "the leader", terms).ctx)
	defer cancel()
	box.LoseQuorum()
	receive(t, "the cancellation without a quorum", derived.Done())
	box.Heal()
}

func TestLeadersDoNotOverlap(t *testing.T) {
	t.Parallel()
	box := callsigntest.Start(t)
	var mu sync.Mutex
	var latest uint64 // the token of the last leader that began
	var resign context.CancelFunc
	work := func(ctx context.Context, token uint64) error {
		resigned, cancel := context.WithCancel(ctx)
		defer cancel()
		mu.Lock()
		if token <= latest {
			t.Errorf("token %d follows %d", token, latest)
		}
		latest, resign = token, cancel
		mu.Unlock()
		for ; ; time.Sleep(5 * time.Millisecond) {
			mu.Lock()
			seen := latest
			mu.Unlock()
			if ctx.Err() != nil || resigned.Err() != nil {
				return nil
			}
			if seen != token {
				t.Errorf("leader %d works after %d began", token, seen)
				return nil
			}
		}
	}
	// Each candidate has one replica, so a fault of that replica cuts it off.
	for r := callsigntest.Replica(1); r <= 3; r++ {
		c := box.Client(r)
		background(t, func(ctx context.Context) error {
			for ctx.Err() == nil {
				_ = c.Lead(ctx, "leader", callsign.LeadOptions{TTL: 2 * time.Second, Address: "test"}, work)
			}
			return nil
		})
	}
	var current uint64
	next := func() {
		t.Helper()
		eventually(t, "another leader begins", func() bool {
			mu.Lock()
			defer mu.Unlock()
			if latest == current {
				return false
			}
			current = latest
			return true
		})
	}
	next()
	for _, fault := range []func(callsigntest.Replica) callsigntest.Replica{box.Isolate, box.Pause, box.Kill} {
		fault(callsigntest.Leader)
		mu.Lock()
		current = latest
		resign()
		mu.Unlock()
		next()
		box.Heal()
	}
}

// A name passes from Lead to the command and back.
func TestLeadWithCallsignRun(t *testing.T) {
	t.Parallel()
	box := callsigntest.Start(t, callsigntest.Replicas(1))
	c := box.Client()
	terms, _ := campaign(t, c, time.Minute)
	first := receive(t, "the leader in Go", terms)

	run := exec.Command(callsigntest.Command(), "run", "leader", "--ttl", "30", "--",
		"sh", "-c", "echo $$; exec sleep 100")
	run.Env = box.Environ()
	lines := startProgram(t, run)
	eventually(t, "the command competes", func() bool {
		resp := ok(http.Get(box.Endpoints[0] + "/api/nodes"))(t)
		defer resp.Body.Close()
		return strings.Count(string(ok(io.ReadAll(resp.Body))(t)), `"up"`) == 2
	})
	if len(lines) != 0 {
		t.Fatal("the command began while the leader in Go worked")
	}
	first.finish()
	pid := ok(strconv.Atoi(receive(t, "the command", lines)))(t)

	terms, _ = campaign(t, c, time.Minute)
	eventually(t, "the candidate waits", func() bool { return strings.HasSuffix(tickets(t, box, "leader"), " waiting") })
	ok(c.Remove(testContext(t), "leader"))(t)
	receive(t, "the second leader in Go", terms)
	if syscall.Kill(pid, 0) == nil {
		t.Fatal("the leader in Go began while the command ran")
	}
}
