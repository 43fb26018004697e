package callsign_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"callsign.example/callsign"
	"callsign.example/callsign/callsigntest"
)

func isSharedLookup(r *http.Request) bool { return r.URL.Path == "/api/lookup" }

// crowded returns a client with so many stuck lookups that further ones share requests.
func crowded(t *testing.T, next http.HandlerFunc, opts ...callsign.ReadOption) *callsign.Client {
	g := newGate(t, next, func(r *http.Request) bool { return r.URL.Query().Get("name") == "stuck" })
	c := newClient(t, callsign.Config{Endpoints: []string{g.url}, Timeout: limit})
	for i := int32(1); i <= 3; i++ {
		background(t, func(ctx context.Context) error { _, err := c.Get(ctx, "stuck", opts...); return err })
		g.await(i)
	}
	return c
}

func TestSharedLookupsHaveTheirOwnResults(t *testing.T) {
	t.Parallel()
	box, ctx := callsigntest.Start(t, callsigntest.Replicas(1)), testContext(t)
	name := strings.Repeat("a", 1000)
	s := newSession(t, box.Client(), callsign.SessionOptions{TTL: time.Minute, Address: "here:1"})
	ok(s.Put(ctx, name, 1))(t)
	var shared atomic.Int32
	proxy := proxyTo(t, box.Endpoints[0])
	proxy.ModifyResponse = func(resp *http.Response) error {
		if isSharedLookup(resp.Request) {
			shared.Add(1)
			if resp.StatusCode != http.StatusOK {
				t.Error(resp.Status)
			}
		}
		return nil
	}
	c := crowded(t, proxy.ServeHTTP, callsign.WithAddress())
	calls := []struct {
		c                   *callsign.Client
		name, want, address string
		option              callsign.ReadOption
	}{
		{c, name, "ok", "here:1", callsign.WithAddress()},
		{c, name, "ok", "", callsign.Stale()},
		{c, "missing", "not_found", "", callsign.WithAddress()},
		{c, "\xff", "refused bad_name", "", callsign.WithAddress()},
		{c.InEnvironment(2), name, "not_found", "", callsign.WithAddress()},
	}
	eventually(t, "lookups have shared a request", func() bool {
		together(t, 500, func(i int) error {
			call := calls[i%len(calls)]
			if e, err := call.c.Get(ctx, call.name, call.option); outcome(err) != call.want || e.Address != call.address {
				return fmt.Errorf("call %d: address %q, %v", i, e.Address, err)
			}
			return nil
		})()
		return shared.Load() > 0
	})
}

func TestLookupsTravelAloneAfterAFailedSharedRequest(t *testing.T) {
	t.Parallel()
	for _, failure := range []http.HandlerFunc{
		problem(404, "route_not_found"), problem(404, "process_not_found"), problem(403, "forbidden"),
		reply(502, ""), reply(200, "{}"), reply(200, `{"revision":1,"entries":[null]}`), hangUp,
	} {
		ctx := testContext(t)
		var shared atomic.Int32
		c := crowded(t, func(w http.ResponseWriter, r *http.Request) {
			if isSharedLookup(r) {
				shared.Add(1)
				failure(w, r)
			} else {
				reply(200, entryJSON)(w, r)
			}
		})
		eventually(t, "lookups have shared a request", func() bool {
			together(t, 10, func(int) error { _, err := c.Get(ctx, "a"); return err })()
			return shared.Load() > 0
		})
	}
}

func TestCancelledLookupLeavesItsSharedRequest(t *testing.T) {
	t.Parallel()
	box, ctx := callsigntest.Start(t, callsigntest.Replicas(1)), testContext(t)
	ok(box.Client().Put(ctx, "a", 1, 1))(t)
	c, g := gated(t, box, func(*http.Request) bool { return true })
	brief, cancel := context.WithCancel(ctx)
	cancelled := together(t, 20, func(int) error {
		if _, err := c.Get(brief, "a"); outcome(err) != "unavailable" || !errors.Is(err, context.Canceled) {
			return fmt.Errorf("got %v", err)
		}
		return nil
	})
	others := together(t, 20, func(int) error { _, err := c.Get(ctx, "a"); return err })
	g.await(4)
	cancel()
	cancelled()
	g.open()
	others()
}
