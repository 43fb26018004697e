package sharing

import (
	"bytes"
	"context"
	"io"
	"log"
	"math/rand"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"sync"
	"testing"
	"time"
)

const (
	delayMax    = 30 * time.Millisecond
	deliveryMax = 10 * time.Second
)

// network is a proxy that loses, delays and duplicates writes. It delivers them even if their client
// has left.
type network struct {
	replica http.Handler
	late    *lateWrites
	copies  sync.WaitGroup
}

// startNetwork returns the endpoint of a proxy for a replica.
func startNetwork(t *testing.T, endpoint string, late *lateWrites) string {
	target, err := url.Parse(endpoint)
	if err != nil {
		t.Fatal(err)
	}
	proxy := httputil.NewSingleHostReverseProxy(target)
	proxy.ErrorLog = log.New(io.Discard, "", 0)
	proxy.Transport = &http.Transport{MaxIdleConnsPerHost: goroutines}
	n := &network{replica: proxy, late: late}
	server := httptest.NewServer(n)
	t.Cleanup(n.copies.Wait)
	t.Cleanup(server.Close)
	return server.URL
}

func (n *network) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Header.Get("Idempotency-Key") == "" {
		n.replica.ServeHTTP(w, r)
		return
	}
	body, _ := io.ReadAll(r.Body)
	request := r.Clone(context.Background())
	deliver := func(to http.ResponseWriter) {
		ctx, cancel := context.WithTimeout(context.Background(), deliveryMax)
		defer cancel()
		sent := request.Clone(ctx)
		sent.Body = io.NopCloser(bytes.NewReader(body))
		n.replica.ServeHTTP(to, sent)
	}
	if n.late.keep(r, body, deliver) {
		<-r.Context().Done()
		return
	}
	deliverLate := func() {
		defer n.copies.Done()
		time.Sleep(time.Duration(rand.Int63n(int64(delayMax))))
		deliver(httptest.NewRecorder())
	}
	odds := 300
	if r.URL.Path == "/api/batch" {
		odds = 30
	}
	switch rand.Intn(odds) {
	case 0: // the response is lost
		deliver(httptest.NewRecorder())
		w.WriteHeader(http.StatusBadGateway)
	case 1: // the request is late
		n.copies.Add(1)
		go deliverLate()
		w.WriteHeader(http.StatusGatewayTimeout)
	case 2: // it arrives twice
		n.copies.Add(1)
		go deliverLate()
		deliver(w)
	default:
		deliver(w)
	}
}
