package callsign_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"callsign.example/callsign"
	"callsign.example/callsign/callsigntest"
)

func addressOf(t *testing.T, h http.HandlerFunc) string {
	server := httptest.NewServer(h)
	t.Cleanup(server.Close)
	return server.Listener.Addr().String()
}

// asMember lets h respond as a member whose cluster also has the given others.
func asMember(h http.HandlerFunc, others ...string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		list, _ := json.Marshal(map[string]any{
			"version": "0123456789abcdef", "cluster": "aa", "self": r.Host, "local": r.Host,
			"addresses": append([]string{r.Host}, others...),
		})
		w.Header().Set("Callsign-Members", string(list))
		w.Header().Set("Callsign-Cluster", r.URL.Query().Get("cluster"))
		h(w, r)
	}
}

func staySilent(_ http.ResponseWriter, r *http.Request) {
	io.Copy(io.Discard, r.Body)
	<-r.Context().Done()
}

func TestRunningCallGetsPastSilentMembers(t *testing.T) {
	t.Parallel()
	working := addressOf(t, asMember(reply(200, entryJSON)))
	c := fake(t, asMember(problem(503, "shutting_down"), addressOf(t, staySilent), addressOf(t, staySilent), working))
	ok(c.Get(testContext(t), "a"))(t)
}

func TestResponseOfOtherClusterDoesNotCount(t *testing.T) {
	t.Parallel()
	for want, h := range map[string]http.HandlerFunc{
		"unknown": reply(200, entryJSON), "unavailable": problem(421, "wrong_cluster"),
	} {
		c := fake(t, asMember(reply(404, ""), addressOf(t, h)))
		result(c.Put(timeout(t, limit/10), "a", 1, 2))(t, want)
	}
}

// Each response has another list, so endpoints are dropped while they have attempts.
func TestLocksAndWatchesWhileMembersChange(t *testing.T) {
	t.Parallel()
	box, ctx := callsigntest.Start(t), testContext(t)
	proxy := proxyTo(t, box.Endpoints[0])
	var addresses [4]atomic.Value
	var requests atomic.Int32
	for i := range addresses {
		addresses[i].Store(addressOf(t, func(w http.ResponseWriter, r *http.Request) {
			n := int(requests.Add(1))
			forward := func(w http.ResponseWriter, r *http.Request) {
				query := r.URL.Query()
				query.Del("cluster")
				r.URL.RawQuery = query.Encode()
				r.Header.Del("Callsign-Members")
				r.Header.Del("Callsign-Cluster")
				proxy.ServeHTTP(w, r)
			}
			if n%5 == 0 {
				forward = problem(503, "shutting_down")
			}
			asMember(forward, addresses[n%len(addresses)].Load().(string))(w, r)
		}))
	}
	c := newClient(t, callsign.Config{Endpoints: []string{addresses[0].Load().(string)}, Timeout: limit})
	s := newSession(t, c, long)
	var watches []watch
	var results []<-chan error
	const rounds = 10
	for i := range 8 {
		name := fmt.Sprint(i)
		watches = append(watches, startWatch(t, c, name))
		watches[i].expect("synced")
		_, errs := background(t, func(context.Context) error { return lockRepeatedly(ctx, s, name, rounds) })
		results = append(results, errs)
	}
	for i, w := range watches {
		result(nil, receive(t, "the last release", results[i]))(t, "ok")
		for range rounds {
			w.expect(fmt.Sprint("put ", i), fmt.Sprint("remove ", i))
		}
	}
}

func lockRepeatedly(ctx context.Context, s *callsign.Session, name string, rounds int) error {
	for range rounds {
		lock, err := s.Lock(ctx, name)
		if err != nil {
			return err
		}
		if err := lock.Release(ctx); err != nil {
			return err
		}
	}
	return nil
}

func TestCrowdWaitsForSlowLearnedMember(t *testing.T) {
	t.Parallel()
	var requests atomic.Int32
	slow := asMember(func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		time.Sleep(time.Second) // twice the head start
		w.Header().Del("Callsign-Members")
		w.Header().Set("Content-Type", "text/event-stream")
		io.WriteString(w, "event: synced\nid: 1\ndata: {\"revision\":1}\n\n")
		w.(http.Flusher).Flush()
		staySilent(w, r)
	})
	c := fake(t, asMember(problem(503, "shutting_down"), addressOf(t, slow), addressOf(t, slow)))
	callsign.JoinCrowd(c)
	startWatch(t, c, "a").expect("synced")
	if n := requests.Load(); n != 1 {
		t.Fatal(n, "members got the request")
	}
}
