package callsign_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"callsign.example/callsign"
	"callsign.example/callsign/callsigntest"
)

type attributes = map[string]string

// Programs compare these types and write them without field names.
var (
	_ = map[callsign.Event]callsign.Entry{}
	_ = callsign.Event(struct {
		Kind callsign.EventKind
		callsign.Entry
		Err error
	}{})
	_ func(context.Context, string, func(callsign.Event)) error = (*callsign.Client)(nil).Watch
)

// watchWith returns a function that checks the next events, each given as "KIND NAME ADDRESS
// ATTRIBUTES", and returns the last one. It skips reports of outages.
func watchWith(t *testing.T, c *callsign.Client, name string, opts callsign.WatchOptions) func(...string) callsign.NodeEvent {
	events := make(chan callsign.NodeEvent, 100)
	background(t, func(ctx context.Context) error {
		return c.WatchWith(ctx, name, opts, func(e callsign.NodeEvent) {
			if e.Kind != callsign.EventDisconnected && e.Kind != callsign.EventReconnected {
				events <- e
			}
		})
	})
	return func(wanted ...string) (e callsign.NodeEvent) {
		t.Helper()
		for _, want := range wanted {
			e = receive(t, want, events)
			text := strings.TrimSuffix(fmt.Sprintln(e.Kind, e.Name, e.Address, e.Attributes), "map[]\n")
			if got := strings.TrimSpace(text); got != want {
				t.Fatalf("got the event %q, want %q", got, want)
			}
		}
		return e
	}
}

func TestAttributes(t *testing.T) {
	t.Parallel()
	box, ctx := callsigntest.Start(t, callsigntest.Replicas(1)), testContext(t)
	c := newClient(t, box.Config())
	s := newSession(t, c, callsign.SessionOptions{TTL: 3 * time.Second, Address: "w:1", Attributes: attributes{"a": "1"}})
	has := func(want string) bool {
		node := ok(c.Node(ctx, s.NodeID()))(t)
		return node.Up && node.Address == "w:1" && node.TTL == 3*time.Second && fmt.Sprint(node.Attributes) == want
	}
	ok(s.Put(ctx, "name", 1))(t)
	backup := t.TempDir() + "/backup"
	command(t, box, "snapshot", "save", backup)

	wanted := attributes{"b": "2"}
	result(nil, s.SetAttributes(ctx, wanted))(t, "ok")
	wanted["b"] = "changed by the program"
	if err := s.SetAttributes(ctx, attributes{"": "no key"}); !strings.HasPrefix(outcome(err), "refused") {
		t.Fatal(err)
	}
	eventually(t, "the attributes are set", func() bool { return has("map[b:2]") })
	eventually(t, "the name has stayed", registered(t, c, "name"))
	command(t, box, "snapshot", "restore", backup, "--replace")
	eventually(t, "the attributes are set after the restore", func() bool { return has("map[b:2]") })
	revoke(t, box, s.NodeID())
	eventually(t, "the next incarnation has them", func() bool { return has("map[b:2]") })
	result(nil, s.SetAttributes(ctx, nil))(t, "ok")
	eventually(t, "the attributes are gone", func() bool { return has("map[]") })

	result(s.Put(ctx, "", 1))(t, "refused bad_name")
	result(nil, s.Close())(t, "ok")
	if node := ok(c.Node(ctx, s.NodeID(), callsign.Stale()))(t); node.Up {
		t.Fatal(node)
	}
	result(c.Node(ctx, 7))(t, "not_found")
}

func TestWatchExactName(t *testing.T) {
	t.Parallel()
	box, ctx := callsigntest.Start(t, callsigntest.Replicas(1)), testContext(t)
	c, exact := newClient(t, box.Config()), callsign.WatchOptions{Exact: true}
	ok(c.Put(ctx, "leaderboard", 1, 1))(t)
	expect := watchWith(t, c, "leader", exact)
	expect("synced")
	ok(c.Remove(ctx, "leaderboard"))(t)
	ok(c.Put(ctx, "leader", 1, 1))(t)
	expect("put leader")
	result(nil, c.WatchWith(ctx, "", exact, nil))(t, "refused bad_name")
}

func TestWatchWithNode(t *testing.T) {
	t.Parallel()
	box, ctx := callsigntest.Start(t, callsigntest.Replicas(1)), testContext(t)
	c := newClient(t, box.Config())
	s := newSession(t, c, callsign.SessionOptions{TTL: time.Minute, Address: "w:1", Attributes: attributes{"v": "1"}})
	ok(s.Put(ctx, "w/1", 1))(t)
	expect, plain := watchWith(t, c, "w/", callsign.WatchOptions{WithNode: true}), startWatch(t, c, "w/")
	expect("put w/1 w:1 map[v:1]").Attributes["v"] = "2" // the watch has its own copy
	expect("synced")
	plain.expect("put w/1", "synced")

	second := ok(s.Put(ctx, "w/2", 1))(t)
	ok(s.Put(ctx, "other", 1))(t)
	result(nil, s.SetAttributes(ctx, attributes{"v": "2"}))(t, "ok")
	if e := expect("put w/2 w:1 map[v:1]", "put w/1 w:1 map[v:2]", "put w/2 w:1 map[v:2]"); e.Revision != second.Revision {
		t.Fatal("the fencing token has changed:", e, second)
	}

	ok(c.Put(ctx, "w/2", 7, 1))(t)
	command(t, box, "node", "up", "7", "--ttl", "60", "--address", "x:1")
	command(t, box, "node", "up", "7", "--ttl", "60", "--address", "x:2")
	result(nil, s.Close())(t, "ok")
	expect("put w/2", "put w/2 x:1", "put w/2 x:2", "remove w/1 w:1 map[v:2]")
	plain.expect("put w/2", "put w/2", "remove w/1")

	// After a gap in the history, a change of the node is one of the differences.
	backup := t.TempDir() + "/backup"
	command(t, box, "snapshot", "save", backup)
	command(t, box, "node", "up", "7", "--ttl", "60", "--address", "x:3")
	expect("put w/2 x:3")
	command(t, box, "snapshot", "restore", backup, "--replace")
	expect("put w/2 x:2", "synced")
}
