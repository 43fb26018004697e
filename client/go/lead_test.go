package callsign_test

import (
	"context"
	"errors"
	"io"
	"net/http"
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

// awaitRival returns a client, and a function that waits until it has read the node of a holder.
func awaitRival(t *testing.T, box *callsigntest.Sandbox) (*callsign.Client, func(reads int32)) {
	var count atomic.Int32
	proxy := newProxy(t, box)
	c := fake(t, func(w http.ResponseWriter, r *http.Request) {
		proxy.ServeHTTP(w, r)
		if r.Method == http.MethodGet && strings.HasPrefix(r.URL.Path, "/api/nodes/") {
			count.Add(1)
		}
	})
	return c, func(reads int32) {
		t.Helper()
		eventually(t, "the candidate has read its rival", func() bool { return count.Load() >= reads })
	}
}

func TestLeadWaitsForRemovedLeader(t *testing.T) {
	t.Parallel()
	box := callsigntest.Start(t, callsigntest.Replicas(1))
	c := box.Client()
	terms, errs := campaign(t, c, time.Minute)
	first := receive(t, "the first leader", terms)
	other, hasRead := awaitRival(t, box)
	terms, nextErrs := campaign(t, other, time.Minute)
	hasRead(1)

	old := ok(c.Remove(testContext(t), "leader"))(t)
	receive(t, "the cancellation", first.ctx.Done())
	holder(t, c, old.NodeID)
	hasRead(6)
	if len(terms) != 0 {
		t.Fatal("the second leader began while the first one worked")
	}
	first.finish()
	if err := receive(t, "the end of Lead", errs); err != callsign.ErrLeadershipLost {
		t.Fatal(err)
	}
	second := receive(t, "the second leader", terms)
	if first.token != old.Revision || second.token <= first.token {
		t.Fatal(old, first.token, second.token)
	}
	second.finish()
	result(nil, receive(t, "the end of Lead", nextErrs))(t, "ok")
	result(c.Get(testContext(t), "leader"))(t, "not_found")
}

func TestLeadWaitsOneLeaseForOtherHolder(t *testing.T) {
	t.Parallel()
	const ttl = 3 * time.Second
	box := callsigntest.Start(t, callsigntest.Replicas(1))
	s := newSession(t, box.Client(), callsign.SessionOptions{TTL: ttl})
	ok(s.Put(testContext(t), "leader", 1))(t)
	incarnation := s.Incarnation()
	c, hasRead := awaitRival(t, box)
	terms, _ := campaign(t, c, time.Minute)
	hasRead(1)
	removed := time.Now()
	ok(s.Remove(testContext(t), "leader", 1))(t)
	receive(t, "the leader", terms)
	if time.Since(removed) < ttl && s.Incarnation() == incarnation {
		t.Fatal("the leader began within the lease of the previous holder")
	}
}

// Heartbeats alone must not extend a leadership, and a watch must not be needed to end it.
func TestLeadNeedsConfirmation(t *testing.T) {
	t.Parallel()
	box := callsigntest.Start(t, callsigntest.Replicas(1))
	proxy := newProxy(t, box)
	var blockReads atomic.Bool
	c := fake(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/api/watch" || (r.Method == http.MethodGet && blockReads.Load()) {
			w.WriteHeader(http.StatusBadGateway)
		} else {
			proxy.ServeHTTP(w, r)
		}
	})
	for _, fault := range []func(){
		func() { ok(c.Put(testContext(t), "leader", 1, 1))(t) },
		func() { blockReads.Store(true) },
	} {
		terms, errs := campaign(t, c, 2*time.Second)
		leader := receive(t, "the leader", terms)
		fault()
		receive(t, "the cancellation", leader.ctx.Done())
		leader.finish()
		receive(t, "the end of Lead", errs)
		_, _ = c.Remove(testContext(t), "leader")
	}
}

func TestLeadWaitsAfterRestore(t *testing.T) {
	t.Parallel()
	const ttl = 3 * time.Second
	box := callsigntest.Start(t, callsigntest.Replicas(1))
	backup := t.TempDir() + "/backup"
	command(t, box, "snapshot", "save", backup)
	ok(box.Client().Put(testContext(t), "leader", 1, 1))(t)
	c, hasRead := awaitRival(t, box)
	terms, _ := campaign(t, c, ttl)
	hasRead(1)
	restored := time.Now()
	command(t, box, "snapshot", "restore", backup, "--replace")
	receive(t, "the leader", terms)
	if time.Since(restored) < ttl {
		t.Fatal("the leader began within a lease from before the restore")
	}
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

func TestLeadWithCallsignRun(t *testing.T) {
	t.Parallel()
	box := callsigntest.Start(t, callsigntest.Replicas(1))
	c := box.Client()
	terms, _ := campaign(t, c, time.Minute)
	first := receive(t, "the leader in Go", terms)

	run := exec.Command(callsigntest.Command(), "run", "leader", "--ttl", "30", "--", "sh", "-c", "echo $$; exec sleep 100")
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

	other, hasRead := awaitRival(t, box)
	terms, _ = campaign(t, other, time.Minute)
	hasRead(1)
	ok(c.Remove(testContext(t), "leader"))(t)
	receive(t, "the second leader in Go", terms)
	if syscall.Kill(pid, 0) == nil {
		t.Fatal("the leader in Go began while the command ran")
	}
}
