package callsign_test

// These tests use responses that a real replica cannot be made to give.

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"callsign.example/callsign"
)

const entryJSON = `{"name":"a","node_id":1,"process_id":2,"revision":3}`

func fake(t *testing.T, handlers ...http.HandlerFunc) *callsign.Client {
	cfg := callsign.Config{Timeout: limit}
	for _, h := range handlers {
		server := httptest.NewServer(h)
		t.Cleanup(server.Close)
		cfg.Endpoints = append(cfg.Endpoints, server.URL)
	}
	c := ok(callsign.New(cfg))(t)
	t.Cleanup(c.Close)
	return c
}

func reply(status int, body string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(status)
		io.WriteString(w, body)
	}
}

func problem(status int, code string) http.HandlerFunc {
	return reply(status, fmt.Sprintf(`{"type":"urn:callsign:problem:%s","code":%[1]q}`, code))
}

func hangUp(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }

// sequence uses one handler after the other, and repeats the last one.
func sequence(handlers ...http.HandlerFunc) http.HandlerFunc {
	var calls atomic.Int32
	return func(w http.ResponseWriter, r *http.Request) {
		i := int(calls.Add(1)) - 1
		if i >= len(handlers) {
			i = len(handlers) - 1
		}
		handlers[i](w, r)
	}
}

func TestOutcomes(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		handler     http.HandlerFunc
		read, write string
	}{
		"foreign 404":     {reply(404, `{"code":"NotFound"}`), "unavailable", "unavailable"},
		"route not found": {problem(404, "route_not_found"), "refused upgrade_in_progress", "refused upgrade_in_progress"},
		"foreign 200":     {reply(200, `{}`), "unavailable", "unknown"},
		"another name":    {reply(200, `{"name":"b","revision":1}`), "unavailable", "unknown"},
		"redirect":        {reply(302, ""), "unavailable", "unknown"},
		"foreign 503":     {reply(503, "busy"), "unavailable", "unknown"},
		"504":             {problem(504, "outcome_unknown"), "unavailable", "unknown"},
		"no response":     {hangUp, "unavailable", "unknown"},
		"507":             {problem(507, "registry_full"), "refused registry_full", "refused registry_full"},
		"403":             {problem(403, "forbidden"), "refused forbidden", "refused forbidden"},
	} {
		t.Run(name, func(t *testing.T) {
			// The third request shows that two responses were judged. Then the call is cancelled.
			client := func() (*callsign.Client, context.Context) {
				ctx, cancel := context.WithCancel(testContext(t))
				t.Cleanup(cancel)
				return fake(t, sequence(test.handler, test.handler, func(http.ResponseWriter, *http.Request) { cancel() })), ctx
			}
			c, ctx := client()
			result(c.Get(ctx, "a"))(t, test.read)
			c, ctx = client()
			result(c.Put(ctx, "a", 1, 2))(t, test.write)
			result(fake(t, test.handler, reply(200, entryJSON)).Get(testContext(t), "a"))(t,
				map[bool]string{true: test.read, false: "ok"}[name == "507"])
		})
	}
}

func TestRetriesKeepTheKey(t *testing.T) {
	t.Parallel()
	keys := make(chan string, 100)
	next := sequence(reply(429, ""), reply(408, ""), problem(503, "no_leader"), hangUp, reply(201, entryJSON))
	c := fake(t, func(w http.ResponseWriter, r *http.Request) {
		keys <- r.Header.Get("Idempotency-Key")
		next(w, r)
	})
	result(c.Put(testContext(t), "a", 1, 2))(t, "ok")
	for first := <-keys; len(keys) > 0; {
		if key := <-keys; key != first || key == "" {
			t.Fatal(first, key)
		}
	}
}

// A request is repeated immediately if a reused connection breaks. The response to the second
// copy says nothing about the first.
func TestHiddenRetryIsUnknown(t *testing.T) {
	t.Parallel()
	later := func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Retry-After", "1000")
		reply(429, "")(w, r)
	}
	c := fake(t, sequence(reply(200, entryJSON), hangUp, later))
	result(c.Get(testContext(t), "a"))(t, "ok")
	result(c.Put(testContext(t), "a", 1, 2))(t, "unknown")
	result(c.Put(testContext(t), "a", 1, 2))(t, "unavailable")
}

func TestCancelledBeforeSending(t *testing.T) {
	t.Parallel()
	_, err := fake(t, hangUp).Put(timeout(t, 0), "a", 1, 2)
	if result(nil, err)(t, "unavailable"); !errors.Is(err, context.DeadlineExceeded) {
		t.Fatal(err)
	}
}

func TestWatchAcrossBrokenStreams(t *testing.T) {
	t.Parallel()
	event := func(kind, name string, revision int, last bool) string {
		text := fmt.Sprintf("event: %s\ndata: {\"name\":%q,\"revision\":%d,\"mark\":\"m%[3]d\"}\n", kind, name, revision)
		if last {
			text += fmt.Sprintf("id: %d\n", revision)
		}
		return text + "\n"
	}
	stream := func(position, text string) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			if got := r.Header.Get("Last-Event-ID") + r.Header.Get("Callsign-Mark"); got != position {
				t.Errorf("resumed at %q, want %q", got, position)
			}
			w.Header().Set("Content-Type", "text/event-stream")
			io.WriteString(w, text)
		}
	}
	w := startWatch(t, fake(t, sequence(
		stream("", "id: 0\n\n"+event("put", "gone", 1, false)),
		stream("", event("put", "a", 2, false)+event("synced", "", 2, true)+event("put", "b", 3, false)),
		stream("2m2", event("put", "b", 3, false)+": ping\n\nevent: new\ndata: 1\n\n"+event("put", "c", 3, true)),
		stream("3m3", event("reset", "", 9, false)+event("put", "b", 3, false)),
		stream("", event("put", "b", 3, false)+event("put", "c", 8, false)+event("synced", "", 9, true)),
		problem(503, "no_leader"),
	)), "")
	w.expect("put a", "synced", "put b", "put c", "put c", "remove a", "synced", "disconnected")
}

func TestWatchAppliesChangesThatPrecedeSynced(t *testing.T) {
	t.Parallel()
	w := startWatch(t, fake(t, sequence(
		func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "text/event-stream")
			io.WriteString(w, `event: put
data: {"name":"removed","node_id":1,"revision":1}

event: put
data: {"name":"of a dead node","node_id":2,"revision":2}

event: put
data: {"name":"kept","node_id":1,"revision":3}

event: node_up
data: {"node_id":3,"revision":4}

event: remove
data: {"name":"removed","revision":5}

event: node_down
data: {"node_id":2,"revision":6}

event: synced
data: {"revision":6}
id: 6

`)
		},
		problem(503, "no_leader"),
	)), "")
	w.expect("put kept", "synced", "disconnected")
}
