package callsign_test

import (
	"context"
	"errors"
	"net"
	"net/http"
	"sync/atomic"
	"testing"

	"callsign.example/callsign"
)

const firstIP, secondIP = "127.0.0.1", "127.0.0.2"

// serveAt returns the port of a new server, and a function that stops it.
func serveAt(t *testing.T, ip, port string, handler http.HandlerFunc) (string, func()) {
	listener := ok(net.Listen("tcp", net.JoinHostPort(ip, port)))(t)
	server := &http.Server{Handler: handler}
	go server.Serve(listener)
	stop := func() { server.Close() }
	t.Cleanup(stop)
	_, port, _ = net.SplitHostPort(listener.Addr().String())
	return port, stop
}

// namedClient has an endpoint with a host name for each port.
func namedClient(t *testing.T, resolve func() ([]string, error), ports ...string) *callsign.Client {
	var cfg callsign.Config
	for _, port := range ports {
		cfg.Endpoints = append(cfg.Endpoints, "replica.test:"+port)
	}
	c := newClient(t, cfg)
	callsign.SetResolver(c, func(context.Context, string) ([]string, error) { return resolve() })
	return c
}

func TestFailoverNeedsNoNameServer(t *testing.T) {
	t.Parallel()
	first, stopFirst := serveAt(t, firstIP, "0", reply(200, entryJSON))
	second, _ := serveAt(t, firstIP, "0", reply(200, entryJSON))
	ctx := testContext(t)
	var lookups atomic.Int32
	var isSilent atomic.Bool
	c := namedClient(t, func() ([]string, error) {
		if isSilent.Load() {
			<-ctx.Done()
			return nil, errors.New("no response")
		}
		lookups.Add(1)
		return []string{firstIP}, nil
	}, first, second)
	ok(c.Get(ctx, "a"))(t)
	eventually(t, "both endpoints are resolved", func() bool { return lookups.Load() >= 2 })
	isSilent.Store(true)
	stopFirst()
	ok(c.Get(ctx, "a"))(t)
}

func TestChangedAddressIsFound(t *testing.T) {
	t.Parallel()
	port, stopFirst := serveAt(t, firstIP, "0", reply(200, entryJSON))
	serveAt(t, secondIP, port, reply(200, entryJSON))
	var address atomic.Value
	address.Store(firstIP)
	c := namedClient(t, func() ([]string, error) { return []string{address.Load().(string)}, nil }, port)
	ok(c.Get(testContext(t), "a"))(t)
	address.Store(secondIP)
	stopFirst()
	eventually(t, "the new address responds", registered(t, c, "a"))
}

func TestFailedAddressIsTriedLast(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]http.HandlerFunc{
		"frozen":  func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() },
		"cut off": problem(503, "no_leader"),
	} {
		var requests atomic.Int32
		port, _ := serveAt(t, firstIP, "0", func(w http.ResponseWriter, r *http.Request) {
			requests.Add(1)
			fault(w, r)
		})
		serveAt(t, secondIP, port, reply(200, entryJSON))
		c := namedClient(t, func() ([]string, error) { return []string{firstIP, secondIP}, nil }, port)
		// On a busy machine, the good address can be slow too, and the client rightly tries both.
		eventually(t, "three requests in a row avoid the address that is "+name, func() bool {
			before := requests.Load()
			for range 3 {
				ok(c.Get(testContext(t), "a"))(t)
				c.Close() // the next request needs a new connection
			}
			return requests.Load() == before
		})
	}
}

func TestBalancerChoosesAgainAfterNoLeader(t *testing.T) {
	t.Parallel()
	var cutOff atomic.Value // the first connection
	port, _ := serveAt(t, firstIP, "0", func(w http.ResponseWriter, r *http.Request) {
		cutOff.CompareAndSwap(nil, r.RemoteAddr)
		if cutOff.Load() == r.RemoteAddr {
			problem(503, "no_leader")(w, r)
		} else {
			reply(200, entryJSON)(w, r)
		}
	})
	c := newClient(t, callsign.Config{Endpoints: []string{firstIP + ":" + port}})
	ok(c.Get(testContext(t), "a"))(t)
}
