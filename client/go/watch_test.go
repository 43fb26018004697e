package callsign_test

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"callsign.example/callsign"
	"callsign.example/callsign/callsigntest"
)

func TestWatch(t *testing.T) {
	t.Parallel()
	box, ctx := callsigntest.Start(t, callsigntest.Replicas(1)), testContext(t)
	c := box.Client()
	s := newSession(t, c, callsign.SessionOptions{TTL: time.Minute})
	ok(s.Put(ctx, "w/1", 1))(t)
	w := startWatch(t, c, "w/")
	w.expect("put w/1", "synced")

	ok(s.Put(ctx, "other", 1))(t)
	ok(c.Batch(ctx, callsign.PutOp("w/2", s.NodeID(), 2), callsign.PutOp("w/3", s.NodeID(), 3)))(t)
	ok(c.Put(ctx, "w/3", 7, 7))(t)
	last := w.expect("put w/2", "put w/3", "put w/3")
	result(nil, s.Close())(t, "ok")
	if e := w.expect("remove w/1", "remove w/2"); e.NodeID != s.NodeID() || e.ProcessID != 2 || e.Revision <= last.Revision {
		t.Fatal(e)
	}

	box.Kill(1)
	w.expect("disconnected")
	box.Restart(1)
	w.expect("reconnected")
	ok(c.Remove(ctx, "w/3"))(t)
	// A restarted replica may lack the history; then the watch synchronizes again.
	e := receive(t, "the removal", w.events)
	for e.Kind != callsign.EventRemove && e.Kind != callsign.EventPut {
		e = receive(t, "the removal", w.events)
	}
	if e.Kind != callsign.EventRemove || e.Name != "w/3" {
		t.Fatal(e)
	}
	result(nil, c.Watch(ctx, "\xff", func(callsign.Event) {}))(t, "refused bad_query")
}

func TestWatchMissesNoChange(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]func(*callsigntest.Sandbox, callsigntest.Replica) callsigntest.Replica{
		"kill": (*callsigntest.Sandbox).Kill, "pause": (*callsigntest.Sandbox).Pause, "isolate": (*callsigntest.Sandbox).Isolate,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			box, ctx := callsigntest.Start(t), testContext(t)
			c, leader := box.Client(), box.Leader()
			ok(c.Put(ctx, "first", 1, 1))(t)
			w := startWatch(t, box.Client(leader, leader%3+1, (leader+1)%3+1), "")
			w.expect("put first", "synced")
			fault(box, leader)
			for i := range 5 {
				ok(c.Put(ctx, fmt.Sprint(i), 1, 1))(t)
				ok(c.Remove(ctx, fmt.Sprint(i)))(t)
			}
			for i := range 5 {
				w.expect(fmt.Sprint("put ", i), fmt.Sprint("remove ", i))
			}
		})
	}
}

func TestWatchInACrowdPausesOnlyAfterAFailure(t *testing.T) {
	t.Parallel()
	const synced = "event: synced\nid: 1\ndata: {\"revision\":1}\n\n"
	const put = "event: put\nid: 2\ndata: {\"name\":\"a\",\"revision\":2}\n\n"
	stream := func(events string, breaks bool) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Type", "text/event-stream")
			fmt.Fprint(w, events)
			w.(http.Flusher).Flush()
			if breaks {
				hangUp(w, r)
			}
		}
	}
	c := fake(t, sequence(stream(synced, false), stream(put, true)))
	callsign.JoinCrowd(c)
	w := startWatch(t, c, "")
	for _, want := range []callsign.EventKind{callsign.EventSynced, callsign.EventPut, callsign.EventDisconnected} {
		if e := receive(t, string(want), w.events); e.Kind != want {
			t.Fatalf("got %q, want %q", e.Kind, want)
		}
	}
}

func streamOf(events string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/event-stream")
		fmt.Fprint(w, events)
	}
}

func TestOnlyItsOwnIDCompletesARevision(t *testing.T) {
	t.Parallel()
	const begun = "event: synced\nid: 1\ndata: {\"revision\":1}\n\n" +
		"event: put\ndata: {\"name\":\"a\",\"revision\":2}\n\n"
	for ending, want := range map[string]string{
		"id: 0\n\nevent: reset\ndata: {\"revision\":9}\n\n": "1",
		"event: added_later\nid: 2\ndata: {}\n\n":           "2",
	} {
		resumed := make(chan string, 1)
		resume := func(_ http.ResponseWriter, r *http.Request) { resumed <- r.Header.Get("Last-Event-ID") }
		replica := sequence(streamOf(begun+ending), resume, staySilent)
		c := fake(t, replica, problem(503, "no_leader"))
		startWatch(t, c, "")
		if got := receive(t, "the next stream", resumed); got != want {
			t.Errorf("after %q, the watch resumes from %q, want %q", ending, got, want)
		}
	}
}
