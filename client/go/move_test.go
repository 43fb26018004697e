package callsign_test

import (
	"context"
	"crypto/tls"
	"encoding/pem"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"callsign.example/callsign"
	"callsign.example/callsign/callsigntest"
)

// twoClusters has a client whose host name leads to the first one, until the test changes that.
type twoClusters struct {
	*callsign.Client
	first, second *callsign.Client
	addresses     atomic.Value
	onWrite       atomic.Pointer[http.HandlerFunc] // responds in place of the first cluster
}

func startTwoClusters(t *testing.T) *twoClusters {
	first := callsigntest.Start(t, callsigntest.Replicas(1))
	second := callsigntest.Start(t, callsigntest.Replicas(1))
	c := &twoClusters{first: first.Client(), second: second.Client()}
	proxy := proxyTo(t, first.Endpoints[0])
	port, _ := serveAt(t, firstIP, "0", func(w http.ResponseWriter, r *http.Request) {
		if h := c.onWrite.Load(); h != nil && r.Method != http.MethodGet {
			(*h)(w, r)
		} else {
			proxy.ServeHTTP(w, r)
		}
	})
	serveAt(t, secondIP, port, proxyTo(t, second.Endpoints[0]).ServeHTTP)
	c.Client = newClient(t, callsign.Config{Endpoints: []string{"localhost:" + port}, Timeout: limit})
	c.addresses.Store([]string{firstIP})
	callsign.SetResolver(c.Client, func(context.Context, string) ([]string, error) {
		return c.addresses.Load().([]string), nil
	})
	ok(c.Put(testContext(t), "in/first", 1, 1))(t)
	ok(c.second.Put(testContext(t), "in/second", 1, 1))(t)
	return c
}

func (c *twoClusters) pointTo(addresses ...string) {
	c.addresses.Store(addresses)
	callsign.PutOffChecks(c.Client)
}

func TestMoveStopsHoldersAndKeepsNames(t *testing.T) {
	t.Parallel()
	c, ctx := startTwoClusters(t), testContext(t)
	s := newSession(t, c.Client, long)
	ok(s.Put(ctx, "kept", 1))(t)
	lock := ok(s.Lock(ctx, "lock"))(t)
	w := startWatch(t, c.Client, "in/")
	w.expect("put in/first", "synced")

	c.pointTo(secondIP)
	ok(c.Get(ctx, "in/second"))(t)
	if cause := callsign.Cause(lock.Context()); !errors.Is(cause, callsign.ErrNoProof) {
		t.Fatal(cause)
	}
	w.expect("put in/second", "remove in/first", "synced")
	eventually(t, "the name is in the second cluster", registered(t, c.second, "kept"))
	result(nil, lock.Release(ctx))(t, "ok")
}

func TestFormerLeaderCannotUseAnEqualToken(t *testing.T) {
	t.Parallel()
	c, ctx := startTwoClusters(t), testContext(t)
	opts := callsign.LeadOptions{TTL: time.Minute}
	err := c.Lead(ctx, "lock", opts, func(work context.Context, token uint64) error {
		return c.second.Lead(ctx, "lock", opts, func(_ context.Context, other uint64) error {
			if other != token {
				t.Fatal("the clusters have different tokens:", token, other)
			}
			c.pointTo(secondIP)
			receive(t, "the loss", work.Done())
			g := callsign.Leadership(work)
			result(g.SetValue(ctx, "a", nil))(t, "refused lock_not_held")
			result(c.Batch(ctx, g.GuardOp(), callsign.SetValueOp("a", nil)))(t, "refused lock_not_held")
			return nil
		})
	})
	if !errors.Is(err, callsign.ErrLeadershipLost) {
		t.Fatal(err)
	}
}

func TestNoWorkBeginsForOneTTLAfterAMove(t *testing.T) {
	t.Parallel()
	c, ctx := startTwoClusters(t), testContext(t)
	const ttl = 2 * time.Second
	before := time.Now()
	c.pointTo(secondIP)
	ok(newSession(t, c.Client, callsign.SessionOptions{TTL: ttl}).Lock(ctx, "lock"))(t)
	if waited := time.Since(before); waited < ttl {
		t.Fatal("the work has begun after", waited)
	}
}

func TestUnknownWriteIsNotSentToTheNewCluster(t *testing.T) {
	t.Parallel()
	c, ctx := startTwoClusters(t), testContext(t)
	moveMeanwhile := sequence(func(w http.ResponseWriter, r *http.Request) {
		c.pointTo(secondIP)
		hangUp(w, r)
	}, hangUp)
	c.onWrite.Store(&moveMeanwhile)
	result(c.Remove(ctx, "in/second"))(t, "unknown")
	ok(c.Get(ctx, "in/second"))(t)
}

func TestWriteWithoutAnEffectFollowsAMove(t *testing.T) {
	t.Parallel()
	c := startTwoClusters(t)
	moveMeanwhile := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		c.pointTo(secondIP)
		w.WriteHeader(http.StatusMisdirectedRequest)
	})
	c.onWrite.Store(&moveMeanwhile)
	ok(c.Remove(testContext(t), "in/second"))(t)
}

func TestCallGetsPastAnAddressOfAnotherCluster(t *testing.T) {
	t.Parallel()
	c, ctx := startTwoClusters(t), testContext(t)
	c.Close() // the next request needs a new connection
	c.pointTo(secondIP, firstIP)
	ok(c.Put(ctx, "a", 1, 1))(t)
	ok(c.first.Get(ctx, "a"))(t)
	result(c.second.Get(ctx, "a"))(t, "not_found")
}

func TestCallGetsPastAnAddressThatRefusesTheHandshake(t *testing.T) {
	t.Parallel()
	good := httptest.NewTLSServer(reply(200, entryJSON))
	t.Cleanup(good.Close)
	_, port, _ := net.SplitHostPort(good.Listener.Addr().String())
	listener := ok(net.Listen("tcp", net.JoinHostPort(secondIP, port)))(t)
	t.Cleanup(func() { listener.Close() })
	go http.Serve(tls.NewListener(listener, &tls.Config{}), nil) // without a certificate

	ca := filepath.Join(t.TempDir(), "ca.crt")
	replaceFile(t, ca, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: good.Certificate().Raw})))
	c := newClient(t, callsign.Config{Endpoints: []string{good.Certificate().DNSNames[0] + ":" + port}, CAFile: ca})
	callsign.SetResolver(c, func(context.Context, string) ([]string, error) { return []string{secondIP, firstIP}, nil })
	ok(c.Get(testContext(t), "a"))(t)
}
