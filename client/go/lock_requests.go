package callsign

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"time"
)

const (
	batchItemsMax = 128              // the limit of the replicas
	holdMax       = 30 * time.Second // the longest wait that replicas accept
)

// ticketID identifies a ticket among those of a node.
type ticketID struct {
	EnvID     uint64 `json:"env_id"`
	Name      string `json:"name"`
	ProcessID uint64 `json:"process_id"`
}

type acquireItem struct {
	ticketID
	Try bool `json:"try,omitempty"`
}

type acquireResult struct {
	State   string `json:"state"`
	Token   uint64 `json:"token"`
	Code    string `json:"code"`
	Current *Entry `json:"current"`
}

var ticketStates = map[string]ticketState{"waiting": ticketWaiting, "held": ticketHeld, "lost": ticketLost}

// lockBatch is one request with acquires and releases.
type lockBatch struct {
	acquires, releases []*ticket
	ending             ending
	results            []acquireResult // for each acquire, if the request has succeeded
	isUncertain        bool            // a copy of the request without a response may have had an effect
}

func (b *lockBatch) size() int { return len(b.acquires) + len(b.releases) }

// lockSummary is what a heartbeat says about the tickets of its node.
type lockSummary struct {
	Held    int    `json:"held"`
	Waiting int    `json:"waiting"`
	Lost    int    `json:"lost"`
	Tokens  uint64 `json:"tokens"` // the sum for the held locks, modulo 2^53
}

type listedTicket struct {
	ticketID
	State string `json:"state"`
	Token uint64 `json:"token"`
}

type ticketPage struct {
	Locks   []listedTicket `json:"locks"`
	After   *uint64        `json:"after"`
	More    bool           `json:"more"`
	Summary *lockSummary   `json:"summary"` // on the last page
}

// send sends a batch, and stores its results in it. Releases are valid after the lease has ended.
func (k *locker) send(b *lockBatch) error {
	body := struct {
		NodeID      uint64        `json:"node_id"`
		Incarnation uint64        `json:"incarnation,omitempty"`
		Release     []ticketID    `json:"release,omitempty"`
		Acquire     []acquireItem `json:"acquire,omitempty"`
	}{NodeID: k.nodeID, Incarnation: k.incarnation}
	for _, t := range b.releases {
		body.Release = append(body.Release, t.ticketID)
	}
	for _, t := range b.acquires {
		body.Acquire = append(body.Acquire, acquireItem{t.ticketID, t.try})
	}
	var response struct {
		Release []struct{}      `json:"release"`
		Acquire []acquireResult `json:"acquire"`
	}
	r := &request{method: http.MethodPost, path: "/api/locks", header: b.ending, lane: laneLock, serial: &serial{}}
	r.body, _ = json.Marshal(&body) // strings, numbers and booleans cannot fail
	r.accept = into(&response, func() bool {
		for _, result := range response.Acquire {
			if !result.isValid() {
				return false
			}
		}
		return len(response.Release) == len(b.releases) && len(response.Acquire) == len(b.acquires)
	})
	a, err := k.c.t.do(context.Background(), r)
	b.results, b.isUncertain = response.Acquire, a.uncertain
	return err
}

func (r *acquireResult) isValid() bool {
	switch r.State {
	case "refused":
		return r.Code != ""
	case "held":
		return r.Token != 0
	}
	return ticketStates[r.State] != ticketUnknown
}

// refusal returns the error for a refused item, with the status that its code has elsewhere, or nil.
func (r *acquireResult) refusal(name string) error {
	if r.State != "refused" {
		return nil
	}
	status := http.StatusConflict
	message := fmt.Sprintf("the lock on %q was not granted", name)
	switch r.Code {
	case "name_claimed":
		message += ": the name waits for its former holder, or has a claim"
	case "node_not_found":
		status = http.StatusNotFound
	case "too_many_locks", "registry_full", "too_many_names":
		status = http.StatusInsufficientStorage
	}
	return &RefusedError{Status: status, Code: r.Code, Message: message, Current: r.Current}
}

// newList returns a request for the tickets that have changed since a position.
func (k *locker) newList(after uint64, page *ticketPage) *request {
	r := &request{method: http.MethodGet, path: nodePath(k.nodeID) + "/locks", query: url.Values{}, lane: laneSession}
	r.accept = into(page, func() bool { return page.Locks != nil && page.After != nil })
	if k.incarnation != 0 {
		r.query.Set("incarnation", decimal(k.incarnation))
	}
	if after != 0 {
		r.query.Set("after", decimal(after))
	}
	return r
}

// list returns one page for the proof of a renewal. It leaves enough of the lease for the next
// heartbeat.
func (k *locker) list(after uint64, proof renewal) (*ticketPage, error) {
	limit := min(proof.ttl/3, proof.end()-proof.ttl/3-leaseClock())
	ctx, cancel := context.WithTimeout(k.ctx, min(limit, k.c.t.timeout))
	defer cancel()
	page := &ticketPage{}
	r := k.newList(after, page)
	r.lease = proof
	if _, err := k.c.t.do(ctx, r); err != nil {
		return nil, err
	}
	if !page.More && page.Summary == nil {
		return nil, replicaTooOld()
	}
	return page, nil
}
