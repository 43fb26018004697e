package callsign_test

// These tests concern clusters that lack a feature, and the programs of the last release.

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"callsign.example/callsign"
	"callsign.example/callsign/callsigntest"
)

const tooOldMessage = "all replicas need release 0.12.0 or later"

func expectUpgrade(t *testing.T, call string, err error) {
	t.Helper()
	if outcome(err) != "refused upgrade_in_progress" || !strings.Contains(err.Error(), tooOldMessage) {
		t.Errorf("%s: got %q (%v)", call, outcome(err), err)
	}
}

func errorOf(_ any, err error) error { return err }

func TestMissingRouteNamesTheRelease(t *testing.T) {
	t.Parallel()
	old := problem(http.StatusNotFound, "route_not_found")
	c, ctx := fake(t, old, old), testContext(t)
	for call, err := range map[string]error{
		"Get":        errorOf(c.Get(ctx, "a")),
		"Put":        errorOf(c.Put(ctx, "a", 1, 2)),
		"List":       errorOf(c.List(ctx, "")),
		"Node":       errorOf(c.Node(ctx, 1)),
		"NewSession": errorOf(c.NewSession(ctx, long)),
		"GetValue":   errorOf(c.GetValue(ctx, "a")),
		"SetValue":   errorOf(c.SetValue(ctx, "a", nil)),
		"Watch":      c.Watch(ctx, "", func(callsign.Event) {}),
	} {
		expectUpgrade(t, call, err)
	}
}

func TestNoLeaderWithoutLocks(t *testing.T) {
	t.Parallel()
	proxy := newProxy(t, callsigntest.Start(t, callsigntest.Replicas(1)))
	silent := func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		<-r.Context().Done()
	}
	withoutLocks := func(w http.ResponseWriter, r *http.Request) {
		if isLockRequest(r) {
			problem(http.StatusNotFound, "route_not_found")(w, r)
		} else {
			proxy.ServeHTTP(w, r)
		}
	}
	c, ctx := fake(t, withoutLocks, silent), testContext(t)
	s := newSession(t, c, long)
	expectUpgrade(t, "Lock", errorOf(s.Lock(ctx, "a")))
	expectUpgrade(t, "TryLock", errorOf(s.TryLock(ctx, "a")))
	err := c.Lead(ctx, "a", callsign.LeadOptions{TTL: long.TTL}, func(context.Context, uint64) error {
		t.Error("the work has begun without a lock")
		return nil
	})
	expectUpgrade(t, "Lead", err)
	result(c.Get(ctx, "a"))(t, "not_found")
}

// A cluster raises its level only after an election.
func TestLockOutlastsAnEarlyRefusalOfTheLevel(t *testing.T) {
	t.Parallel()
	proxy := newProxy(t, callsigntest.Start(t, callsigntest.Replicas(1)))
	var requests atomic.Int32
	c := fake(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/api/locks" && requests.Add(1) <= 3 {
			problem(http.StatusServiceUnavailable, "upgrade_in_progress")(w, r)
		} else {
			proxy.ServeHTTP(w, r)
		}
	})
	ok(newSession(t, c, long).Lock(testContext(t), "a"))(t)
}

// A replica that has just started does not know the level of its cluster yet.
func TestPutOutlastsAnEarlyRefusalOfTheLevel(t *testing.T) {
	t.Parallel()
	early := problem(http.StatusServiceUnavailable, "upgrade_in_progress")
	c := fake(t, sequence(early, early, reply(http.StatusCreated, entryJSON)))
	result(c.Put(testContext(t), "a", 1, 2))(t, "ok")
}

func putTogether(t *testing.T, c *callsign.Client) {
	t.Helper()
	together(t, 200, func(i int) error { return errorOf(c.Put(testContext(t), fmt.Sprint(i), 1, 1)) })()
}

func TestNoSharedWritesWithoutAnOrder(t *testing.T) {
	t.Parallel()
	proxy := newProxy(t, callsigntest.Start(t, callsigntest.Replicas(1)))
	withoutOrder := func(w http.ResponseWriter, r *http.Request) {
		if isBatch(r) {
			t.Error("writes share a request")
		}
		r.Header.Del("Callsign-Writer")
		proxy.ServeHTTP(w, r)
	}
	server := httptest.NewServer(http.HandlerFunc(withoutOrder))
	t.Cleanup(server.Close)
	c := newClient(t, callsign.Config{Endpoints: []string{server.URL}, Timeout: limit})
	for range 3 {
		putTogether(t, c)
	}
}

// released returns a program of the last release, which tests/lib/release.py builds.
func released(t *testing.T, program string) string {
	t.Helper()
	const version = "0.12.0"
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

func TestLastReleaseCompetesWithLead(t *testing.T) {
	t.Parallel()
	competeWithRun(t, released(t, "callsign"))
}

func TestLastReleaseServesLocksAndValues(t *testing.T) {
	t.Parallel()
	box := callsigntest.Start(t, callsigntest.Replicas(1), callsigntest.Daemon(released(t, "callsignd")))
	c, ctx := box.Client(), testContext(t)
	lock := ok(newSession(t, c, long).Lock(ctx, "shard"))(t)
	ok(lock.SetValue(ctx, "shard", []byte("7")))(t)
	result(nil, lock.Release(ctx))(t, "ok")
	result(lock.SetValue(ctx, "shard", []byte("8")))(t, "refused lock_not_held")
	if saved := ok(c.GetValue(ctx, "shard"))(t); string(saved.Data) != "7" {
		t.Fatal(saved)
	}
}

func TestLastReleaseGetsSharedWrites(t *testing.T) {
	t.Parallel()
	box := callsigntest.Start(t, callsigntest.Replicas(1), callsigntest.Daemon(released(t, "callsignd")))
	c, batches := countingBatches(t, box)
	eventually(t, "writes have shared a request", func() bool {
		putTogether(t, c)
		return batches.Load() > 0
	})
}
