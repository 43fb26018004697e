package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math/rand"
	"net/http"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"
)

// A client that uses nothing but docs/locks.md. Each attempt has a new node with one ticket.

const (
	requestMax    = ttl / 3
	retryPause    = 100 * time.Millisecond
	restoreJump   = 500_000_000 // revisions
	ticketProcess = 1
)

type httpClient struct {
	http      http.Client
	endpoints []string

	mu          sync.Mutex
	current     int           // index of the endpoint
	revision    uint64        // of the last heartbeat
	noWorkUntil time.Duration // after a restore
}

type ticket struct {
	State string `json:"state"`
	Token uint64 `json:"token"`
}

// proof is what a heartbeat says about the tickets of its node.
type proof struct {
	Held    int    `json:"held"`
	Waiting int    `json:"waiting"`
	Lost    int    `json:"lost"`
	Tokens  uint64 `json:"tokens"`
}

type attempt struct {
	*httpClient
	name string
	node uint64

	// Protected by mu.
	token    uint64        // 0 until the grant is known
	deadline time.Duration // 0 after a loss
}

func competeOverHTTP(names []string) error {
	c := &httpClient{endpoints: strings.Split(os.Getenv("CALLSIGN_ENDPOINTS"), ",")}
	c.http.Transport = &http.Transport{} // without a proxy
	for {
		a := &attempt{httpClient: c, name: nextName(names), node: 1<<32 + uint64(rand.Int63n(1<<52))}
		a.run()
	}
}

// send returns the status and the revision. Status 0: this replica is of no use at present, and the
// next request goes to another one.
func (c *httpClient) send(method, path, body string, hold time.Duration, into any) (int, uint64) {
	c.mu.Lock()
	index := c.current
	c.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), hold+requestMax)
	defer cancel()
	response, err := c.exchange(ctx, method, c.endpoints[index]+path, body, into)
	if err != nil || response.StatusCode >= 500 {
		c.mu.Lock()
		c.current = (index + 1) % len(c.endpoints)
		c.mu.Unlock()
		return 0, 0
	}
	revision, _ := strconv.ParseUint(response.Header.Get("Callsign-Revision"), 10, 64)
	return response.StatusCode, revision
}

func (c *httpClient) exchange(ctx context.Context, method, url, body string,
	into any) (*http.Response, error) {
	request, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	request.Header.Set("Content-Type", "application/json")
	response, err := c.http.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil || into == nil || response.StatusCode != http.StatusOK {
		return response, err
	}
	return response, json.Unmarshal(text, into)
}

func (a *attempt) nodePath() string { return fmt.Sprint("/api/nodes/", a.node) }

// locksBody returns a request to "acquire" or to "release" the ticket.
func (a *attempt) locksBody(verb string) string {
	return fmt.Sprintf(`{"node_id":%d,%q:[{"env_id":%d,"name":%q,"process_id":%d}]}`, a.node, verb,
		envID, a.name, ticketProcess)
}

func (a *attempt) run() {
	a.deadline = monotonic() + ttl
	lease := fmt.Sprintf(`{"ttl_ms":%d}`, ttl.Milliseconds())
	if status, _ := a.send("PUT", a.nodePath(), lease, 0, nil); status != http.StatusOK {
		return
	}
	beating, stop := context.WithCancel(context.Background())
	defer stop()
	go a.keepLease(beating)
	if token := a.acquire(); token != 0 && a.awaitBegin() {
		work(a.name, 0, token, func() bool { return a.left() > windDown })
	}
	for range a.endpoints {
		if status, _ := a.send("POST", "/api/locks", a.locksBody("release"), 0, nil); status != 0 {
			break
		}
	}
	a.send("DELETE", a.nodePath(), "", 0, nil)
}

func (a *attempt) left() time.Duration {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.deadline - monotonic()
}

// acquire returns the token, or 0 if this attempt is over.
func (a *attempt) acquire() uint64 {
	for a.left() > 0 {
		var response struct{ Acquire [1]ticket }
		a.send("POST", "/api/locks?wait=1", a.locksBody("acquire"), time.Second, &response)
		switch t := response.Acquire[0]; t.State {
		case "held":
			a.mu.Lock()
			a.token = t.Token
			a.mu.Unlock()
			return t.Token
		case "lost", "refused":
			return 0
		case "":
			time.Sleep(retryPause)
		}
	}
	return 0
}

func (a *attempt) awaitBegin() bool {
	for left := a.left(); left > 0; left = a.left() {
		a.mu.Lock()
		settled := monotonic() >= a.noWorkUntil
		a.mu.Unlock()
		if settled && left >= ttl/2 {
			return true
		}
		time.Sleep(step)
	}
	return false
}

func (a *attempt) keepLease(ctx context.Context) {
	for pause := ttl / 6; ; {
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
		pause = retryPause
		if a.heartbeat() {
			pause = ttl / 6
		}
	}
}

// heartbeat returns whether the replicas have responded.
func (a *attempt) heartbeat() bool {
	a.mu.Lock()
	token := a.token
	a.mu.Unlock()
	var response struct {
		TTL   int64 `json:"ttl_ms"`
		Locks proof `json:"locks"`
	}
	sent := monotonic()
	status, revision := a.send("POST", a.nodePath()+"/heartbeat", "", 0, &response)
	if status == 0 {
		return false
	}
	if status != http.StatusOK {
		a.setDeadline(0)
		return true
	}
	a.noteRevision(revision)
	expected := proof{Waiting: 1}
	if token != 0 {
		expected = proof{Held: 1, Tokens: token}
	}
	deadline := sent + time.Duration(response.TTL)*time.Millisecond
	if response.Locks != expected {
		return a.proveByList(token, deadline)
	}
	a.setDeadline(deadline)
	return true
}

// proveByList returns whether the replicas have responded.
func (a *attempt) proveByList(token uint64, deadline time.Duration) bool {
	var list struct{ Locks [1]ticket }
	if status, _ := a.send("GET", a.nodePath()+"/locks", "", 0, &list); status == 0 {
		return false
	}
	found := list.Locks[0]
	switch {
	case token != 0 && found != ticket{"held", token}, found.State == "lost":
		a.setDeadline(0)
	case found.State != "":
		a.setDeadline(deadline)
	}
	return true
}

// setDeadline has no effect once the deadline has passed.
func (a *attempt) setDeadline(deadline time.Duration) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if monotonic() < a.deadline {
		a.deadline = deadline
	}
}

func (c *httpClient) noteRevision(revision uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.revision != 0 && (revision < c.revision || revision-c.revision >= restoreJump) {
		c.noWorkUntil = monotonic() + ttl
	}
	c.revision = revision
}
