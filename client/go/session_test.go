package callsign_test

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"callsign.example/callsign"
	"callsign.example/callsign/callsigntest"
)

func TestSessionRegistersAgain(t *testing.T) {
	t.Parallel()
	box, ctx := callsigntest.Start(t, callsigntest.Replicas(1)), testContext(t)
	c := box.Client()
	lost := make(chan string, 10)
	// The long TTL delays the heartbeat that notices the loss, until the Put below asks for it.
	s := newSession(t, c, callsign.SessionOptions{
		TTL: 10 * time.Minute, OnNameLost: func(name string, err error) { lost <- name + " " + outcome(err) },
	})
	for _, name := range []string{"kept", "taken", "removed"} {
		ok(s.Put(ctx, name, 1))(t)
	}
	ok(s.Remove(ctx, "removed", 1))(t)
	before := s.Incarnation()

	revoke(t, box, s.NodeID())
	ok(c.Put(ctx, "taken", 9, 9))(t)
	ok(s.Put(ctx, "new", 2))(t)
	if got := receive(t, "the lost name", lost); got != "taken refused name_taken" {
		t.Fatal(got)
	}
	eventually(t, "the name is back", func() bool { _, err := c.Get(ctx, "kept"); return err == nil })
	result(c.Get(ctx, "removed"))(t, "not_found")
	if s.Incarnation() <= before || s.Left() == 0 {
		t.Fatal(s.Incarnation(), s.Left())
	}

	result(nil, s.Close())(t, "ok")
	if list := ok(c.List(ctx, ""))(t); len(list) != 1 || list[0].NodeID != 9 {
		t.Fatal(list)
	}
	if _, err := s.Put(ctx, "late", 1); !errors.Is(err, callsign.ErrSessionEnded) || s.Left() != 0 {
		t.Fatal(err)
	}
}

func TestSessionUnderFaults(t *testing.T) {
	t.Parallel()
	box, ctx := callsigntest.Start(t), testContext(t)
	c := box.Client()
	box.LoseResponse()
	s := newSession(t, c, callsign.SessionOptions{TTL: 2 * time.Second})
	ok(s.Put(ctx, "a", 1))(t)

	box.Kill(callsigntest.Leader)
	box.Expire(s.NodeID())
	eventually(t, "the name is back", registered(t, c, "a"))
	box.Heal()

	box.LoseQuorum()
	eventually(t, "the lease may have expired", func() bool { return s.Left() == 0 })
	box.Heal()
	eventually(t, "the lease is renewed", func() bool { return s.Left() > 0 })
	eventually(t, "the name is registered", registered(t, c, "a"))
}

func TestSessionSettlesUnknownPut(t *testing.T) {
	t.Parallel()
	box, ctx := callsigntest.Start(t, callsigntest.Replicas(1)), testContext(t)
	c := box.Client()
	s := newSession(t, c, callsign.SessionOptions{TTL: time.Minute})
	box.Pause(1)
	result(s.Put(timeout(t, 2*time.Second), "a", 1))(t, "unknown")
	box.Resume(1)
	revoke(t, box, s.NodeID())
	ok(s.Put(ctx, "b", 1))(t)
	eventually(t, "the name is registered", func() bool { _, err := c.Get(ctx, "a"); return err == nil })
}

// replaceIncarnation takes the node id for another program.
func replaceIncarnation(t *testing.T, box *callsigntest.Sandbox, nodeID uint64) {
	url := fmt.Sprintf("%s/api/nodes/%d?incarnation=new", box.Endpoints[0], nodeID)
	req := ok(http.NewRequest(http.MethodPut, url, strings.NewReader(`{"ttl_ms":60000}`)))(t)
	req.Header.Set("Idempotency-Key", "another program")
	ok(http.DefaultClient.Do(req))(t).Body.Close()
}

func TestSessionEndsWhenReplaced(t *testing.T) {
	t.Parallel()
	box := callsigntest.Start(t, callsigntest.Replicas(1))
	c := box.Client()
	s := newSession(t, c, callsign.SessionOptions{TTL: time.Minute})
	ok(s.Put(testContext(t), "a", 1))(t)
	w := startWatch(t, c, "")
	w.expect("put a", "synced")

	replaceIncarnation(t, box, s.NodeID())
	w.expect("remove a")
	if _, err := s.Put(testContext(t), "b", 1); !errors.Is(err, callsign.ErrSessionEnded) {
		t.Fatal(err)
	}
	receive(t, "the end of the session", s.Done())
}

// The backup has the lease, but not the name.
func TestSessionAndWatchAfterRestore(t *testing.T) {
	t.Parallel()
	box, ctx := callsigntest.Start(t, callsigntest.Replicas(1)), testContext(t)
	c := box.Client()
	s := newSession(t, c, callsign.SessionOptions{TTL: 3 * time.Second})
	backup := t.TempDir() + "/backup"
	command(t, box, "snapshot", "save", backup)
	before := ok(s.Put(ctx, "kept", 1))(t)
	ok(c.Put(ctx, "plain", 1, 1))(t)
	w := startWatch(t, c, "plain")
	w.expect("put plain", "synced")

	command(t, box, "snapshot", "restore", backup, "--replace")
	w.expect("remove plain", "synced")
	eventually(t, "the name is back", func() bool {
		e, err := c.Get(ctx, "kept")
		return err == nil && e.Revision > before.Revision
	})
}
