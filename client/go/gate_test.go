package callsign_test

import (
	"bytes"
	"context"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"sync"
	"sync/atomic"
	"testing"
)

func proxyTo(t *testing.T, endpoint string) *httputil.ReverseProxy {
	proxy := httputil.NewSingleHostReverseProxy(ok(url.Parse(endpoint))(t))
	proxy.ErrorLog = log.New(io.Discard, "", 0)
	return proxy
}

// gate is a slow network: it holds some requests until it is opened, and then delivers them even if
// their client has left.
type gate struct {
	t               *testing.T
	url             string
	held, delivered atomic.Int32
	open            func()
}

func newGate(t *testing.T, next http.Handler, holds func(*http.Request) bool) *gate {
	opened := make(chan struct{})
	var once sync.Once
	g := &gate{t: t, open: func() { once.Do(func() { close(opened) }) }}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !holds(r) {
			next.ServeHTTP(w, r)
			return
		}
		body, _ := io.ReadAll(r.Body)
		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		r = r.WithContext(ctx)
		r.Body = io.NopCloser(bytes.NewReader(body))
		g.held.Add(1)
		<-opened
		next.ServeHTTP(w, r)
		g.delivered.Add(1)
	}))
	t.Cleanup(server.Close)
	t.Cleanup(g.open)
	g.url = server.URL
	return g
}

func (g *gate) await(requests int32) {
	g.t.Helper()
	eventually(g.t, "the requests have arrived", func() bool { return g.held.Load() >= requests })
}
