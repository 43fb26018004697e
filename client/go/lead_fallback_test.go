package callsign_test

// This file tests the client together with release 0.3.0, which has no locks.

import (
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"callsign.example/callsign"
	"callsign.example/callsign/callsigntest"
)

// released returns a program of a release, which tests/lib/release.py builds.
func released(t *testing.T, version, program string) string {
	t.Helper()
	if testing.Short() {
		t.Skip("needs release " + version)
	}
	pattern := filepath.Join(ok(os.UserCacheDir())(t), "callsign/release-"+version+"-*/build/work", program)
	for _, path := range ok(filepath.Glob(pattern))(t) {
		if exec.Command(path, "--version").Run() == nil { // it may be built for another system
			return path
		}
	}
	t.Skip("release " + version + " is not built")
	return ""
}

// startReleased starts one replica of release 0.3.0.
func startReleased(t *testing.T) *callsigntest.Sandbox {
	t.Helper()
	return callsigntest.Start(t, callsigntest.Replicas(1), callsigntest.Daemon(released(t, "0.3.0", "callsignd")))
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

func TestLeadWithReleasedCallsignRun(t *testing.T) {
	t.Parallel()
	competeWithRun(t, released(t, "0.3.0", "callsign"))
}

func TestLocksNeedAnUpgrade(t *testing.T) {
	t.Parallel()
	old := newSession(t, startReleased(t).Client(), long)
	result(old.Lock(testContext(t), "a"))(t, "refused upgrade_in_progress")
	result(old.TryLock(testContext(t), "a"))(t, "refused upgrade_in_progress")

	// An upgraded replica refuses them too, as long as another one is old or silent.
	proxy := newProxy(t, startReleased(t))
	upgraded := func(w http.ResponseWriter, r *http.Request) {
		if isLockRequest(r) {
			problem(http.StatusServiceUnavailable, "upgrade_in_progress")(w, r)
		} else {
			proxy.ServeHTTP(w, r)
		}
	}
	silent := func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		<-r.Context().Done()
	}
	c := fake(t, upgraded, silent)
	result(newSession(t, c, long).TryLock(timeout(t, limit/2), "a"))(t, "refused upgrade_in_progress")
	terms, _ := campaign(t, c, time.Minute)
	receive(t, "the leader", terms)
}

func TestFallbackWaitsForRemovedLeader(t *testing.T) {
	t.Parallel()
	box := startReleased(t)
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

func TestFallbackWaitsOneLeaseForOtherHolder(t *testing.T) {
	t.Parallel()
	const ttl = 3 * time.Second
	box := startReleased(t)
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
func TestFallbackNeedsConfirmation(t *testing.T) {
	t.Parallel()
	box := startReleased(t)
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

func TestFallbackWaitsAfterRestore(t *testing.T) {
	t.Parallel()
	const ttl = 3 * time.Second
	box := startReleased(t)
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
