package callsign_test

// These tests concern clusters that lack a feature.

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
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
