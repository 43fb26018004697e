package callsign_test

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"math"
	"net/http/httptrace"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"callsign.example/callsign"
	"callsign.example/callsign/callsigntest"
)

func TestNames(t *testing.T) {
	t.Parallel()
	c, ctx := callsigntest.Start(t, callsigntest.Replicas(1)).Client(), testContext(t)

	t.Run("round trip", func(t *testing.T) {
		for _, name := range []string{"a", "../x//y/.", "a b+c&d=%2F?#", "näme\n\"\\<"} {
			result(c.Get(ctx, name))(t, "not_found")
			e := ok(c.Put(ctx, name, math.MaxUint64, 0))(t)
			if e != (callsign.Entry{Name: name, NodeID: math.MaxUint64, Revision: e.Revision}) ||
				e != ok(c.Get(ctx, name))(t) || e != ok(c.Get(ctx, name, callsign.Stale()))(t) {
				t.Fatalf("%q: wrong entry %+v", name, e)
			}
			result(c.InEnvironment(7).Get(ctx, name))(t, "not_found")
			result(c.Remove(ctx, name))(t, "ok")
			result(c.Remove(ctx, name))(t, "not_found")
		}
		for _, name := range []string{"", "\xff", "a\x00"} {
			result(c.Put(ctx, name, 1, 1))(t, "refused bad_name")
			result(c.Get(ctx, name))(t, "refused bad_name")
		}
	})

	t.Run("conditions", func(t *testing.T) {
		e := ok(c.Put(ctx, "c", 1, 2, callsign.IfAbsent()))(t)
		var refused *callsign.RefusedError
		_, err := c.Put(ctx, "c", 3, 4, callsign.IfAbsent())
		if !errors.As(err, &refused) || refused.Code != "name_taken" || *refused.Current != e {
			t.Fatal(err)
		}
		result(c.Put(ctx, "c", 3, 4, callsign.IfRevision(e.Revision+1)))(t, "refused precondition_failed")
		result(c.Remove(ctx, "c", callsign.IfRevision(e.Revision+1)))(t, "refused precondition_failed")
		result(c.Remove(ctx, "c", callsign.IfOwner(1, 3)))(t, "refused not_owner")
		result(c.Remove(ctx, "c", callsign.IfAbsent()))(t, "refused bad_request")
		result(c.Put(ctx, "c", 3, 4, callsign.IfOwner(1, 2)))(t, "refused bad_request")
		_, err = c.Put(ctx, "c", 3, 4, callsign.IfRevision(0))
		if _, err2 := c.Remove(ctx, "c", callsign.IfRevision(0)); !errors.Is(err, callsign.ErrRefused) ||
			!errors.Is(err2, callsign.ErrRefused) {
			t.Fatal(err, err2)
		}
		e = ok(c.Put(ctx, "c", 3, 4, callsign.IfRevision(e.Revision)))(t)
		result(c.Remove(ctx, "c", callsign.IfOwner(3, 4), callsign.IfRevision(e.Revision)))(t, "ok")
	})

	t.Run("batch", func(t *testing.T) {
		c := c.InEnvironment(2)
		r := ok(c.Batch(ctx, callsign.PutOp("b1", 1, 1), callsign.GetOp("b1", callsign.IfOwner(1, 1)), callsign.RemoveOp("b2")))(t)
		if *r[0] != *r[1] || r[2] != nil || *r[0] != ok(c.Get(ctx, "b1"))(t) {
			t.Fatal(r)
		}
		var refused *callsign.RefusedError
		_, err := c.Batch(ctx, callsign.PutOp("b2", 1, 1), callsign.PutOp("b1", 2, 2, callsign.IfAbsent()))
		if !errors.As(err, &refused) || refused.Index != 1 || refused.Reason != "name_taken" {
			t.Fatal(err)
		}
		result(c.Get(ctx, "b2"))(t, "not_found")
	})

	t.Run("list with pages and addresses", func(t *testing.T) {
		s := newSession(t, c, callsign.SessionOptions{Address: "worker:1", TTL: time.Minute})
		for i := range 11 {
			var ops []callsign.Op
			for j := range 100 {
				ops = append(ops, callsign.PutOp(fmt.Sprintf("l/%04d", 100*i+j), s.NodeID(), 1))
			}
			ok(c.Batch(ctx, ops...))(t)
		}
		ok(c.Put(ctx, "l/unleased", 5, 5))(t)
		list := ok(c.List(ctx, "l/", callsign.WithAddress()))(t)
		if len(list) != 1101 || list[1099].Name != "l/1099" || list[1099].Address != "worker:1" || list[1100].Address != "" {
			t.Fatal(len(list), list[len(list)-2:])
		}
		if e := ok(c.Get(ctx, "l/0000", callsign.WithAddress()))(t); e != list[0] {
			t.Fatal(e)
		}
		if list := ok(c.List(ctx, "nothing/"))(t); len(list) != 0 {
			t.Fatal(list)
		}
	})

	t.Run("claims", func(t *testing.T) {
		opts := callsign.ClaimOptions{TTL: time.Minute}
		_, first, err := c.Claim(ctx, "greeter", 1, opts)
		if err != nil || first == nil {
			t.Fatal(first, err)
		}
		_, _, err = c.Claim(ctx, "greeter", 2, opts)
		result(nil, err)(t, "refused name_claimed")
		aborted := make(chan error, 1)
		go func() { aborted <- first.Abort(ctx) }()
		opts.Wait = 30 * time.Second
		_, second, err := c.Claim(ctx, "greeter", 2, opts)
		if err != nil || second == nil || <-aborted != nil {
			t.Fatal(second, err)
		}
		result(first.Confirm(ctx, 8))(t, "refused claim_not_found")
		want := ok(second.Confirm(ctx, 9))(t)
		if e, third, err := c.Claim(ctx, "greeter", 3, opts); err != nil || third != nil || e != want {
			t.Fatal(e, third, err)
		}
	})
}

func TestRequestsUnderFaults(t *testing.T) {
	t.Parallel()
	box, ctx := callsigntest.Start(t), testContext(t)
	c := box.Client()

	box.LoseResponse()
	e := ok(c.Put(ctx, "once", 1, 1, callsign.IfAbsent()))(t)
	box.LoseResponse()
	if removed := ok(c.Remove(ctx, "once"))(t); removed != e {
		t.Fatal(removed)
	}

	for i, fault := range []func(callsigntest.Replica) callsigntest.Replica{box.Kill, box.Pause, box.Isolate} {
		leader := box.Leader()
		c := box.Client(leader, leader%3+1, (leader+1)%3+1)
		name := fmt.Sprint("name", i)
		before := ok(c.Put(ctx, name, 1, 1, callsign.IfAbsent()))(t)
		fault(leader)
		after := ok(c.Put(ctx, name, 2, 2, callsign.IfRevision(before.Revision)))(t)
		if got := ok(c.Get(ctx, name))(t); got != after {
			t.Fatal(got)
		}
		box.Heal()
	}

	box.LoseQuorum()
	result(c.Get(timeout(t, 500*time.Millisecond), "missing"))(t, "unavailable")
	result(c.List(timeout(t, 500*time.Millisecond), ""))(t, "unavailable")
	_, err := c.Put(timeout(t, time.Second), "late", 1, 1)
	box.Heal()
	if outcome(err) != "unknown" {
		result(nil, err)(t, "unavailable")
		result(c.Get(ctx, "late"))(t, "not_found")
	}
}

func TestWaitingClaimLeavesFrozenReplica(t *testing.T) {
	t.Parallel()
	box := callsigntest.Start(t)
	frozen := box.Pause(callsigntest.Follower)
	cfg := box.Config(frozen, callsigntest.Leader)
	cfg.Timeout = time.Hour // only the probe can end the first attempt
	c := ok(callsign.New(cfg))(t)
	defer c.Close()
	if _, claim, err := c.Claim(testContext(t), "a", 1, callsign.ClaimOptions{Wait: 30 * time.Second}); claim == nil {
		t.Fatal(err)
	}
}

func TestWriteToFrozenReplicaIsUnknown(t *testing.T) {
	t.Parallel()
	box := callsigntest.Start(t, callsigntest.Replicas(1))
	c := box.Client()
	ok(c.Put(testContext(t), "a", 1, 1))(t)
	box.Pause(1)
	result(c.Put(timeout(t, 2*time.Second), "a", 2, 2))(t, "unknown")
}

func TestTLSAndTokens(t *testing.T) {
	t.Parallel()
	box, ctx := callsigntest.Start(t, callsigntest.Secure(), callsigntest.Replicas(1)), testContext(t)
	cfg := box.Config()
	cfg.TokenFile = filepath.Join(t.TempDir(), "token")
	writeFile(t, cfg.TokenFile, "wrong-wrong-wrong-wrong-wrong-wrong")
	c := ok(callsign.New(cfg))(t)
	defer c.Close()
	result(c.Put(ctx, "a", 1, 1))(t, "refused unauthorized")
	result(nil, c.Watch(ctx, "", func(callsign.Event) {}))(t, "refused unauthorized")
	result(nil, c.Lead(ctx, "a", callsign.LeadOptions{}, nil))(t, "refused unauthorized")

	writeFile(t, cfg.TokenFile, string(ok(os.ReadFile(box.TokenFile))(t)))
	result(c.Put(ctx, "a", 1, 1))(t, "ok")

	cfg.CAFile = ""
	result(ok(callsign.New(cfg))(t).Put(ctx, "a", 1, 1))(t, "unavailable")
}

func TestSessionsAreResumed(t *testing.T) {
	t.Parallel()
	box := callsigntest.Start(t, callsigntest.Secure(), callsigntest.Replicas(1))
	c := ok(callsign.New(box.Config()))(t)
	defer c.Close()
	var resumed atomic.Bool
	ctx := httptrace.WithClientTrace(testContext(t), &httptrace.ClientTrace{
		TLSHandshakeDone: func(s tls.ConnectionState, _ error) { resumed.CompareAndSwap(false, s.DidResume) },
	})
	result(c.Put(ctx, "a", 1, 1))(t, "ok")

	// The stream occupies the first connection, so the put needs another one.
	watching, stop := context.WithCancel(ctx)
	_ = c.Watch(watching, "", func(callsign.Event) {
		result(c.Put(ctx, "a", 1, 1))(t, "ok")
		stop()
	})
	if !resumed.Load() {
		t.Error("no session was resumed")
	}
}
