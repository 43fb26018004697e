package callsign

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"
)

const (
	sendersMax    = 4   // requests of one locker in flight; further items wait and travel together
	batchItemsMax = 128 // the limit of the replicas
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
	incarnation        uint64        // of all its tickets; releases are valid after it has ended
	leaseEnd           time.Duration // before the request was sent
}

func (b *lockBatch) size() int { return len(b.acquires) + len(b.releases) }

// fill moves the tickets that still have the given use from a queue to a list of the batch, as long
// as they are of one incarnation.
func (b *lockBatch) fill(list, queue *[]*ticket, use ticketUse) {
	for len(*queue) > 0 && b.size() < batchItemsMax {
		if t := (*queue)[0]; t.use == use {
			if b.size() > 0 && t.incarnation != b.incarnation {
				return
			}
			*list = append(*list, t)
			b.incarnation = t.incarnation
		}
		(*queue)[0] = nil
		*queue = (*queue)[1:]
	}
}

// startSender starts a sender if there is something to send. The caller holds the mutex.
func (k *locker) startSender() {
	hasItems := len(k.releases) > 0 || (len(k.acquires) > 0 && k.leaseEnd != 0)
	if !hasItems || k.senderStarting || k.senders == sendersMax {
		return
	}
	if k.senders == 0 {
		k.drained = make(chan struct{})
	}
	k.senders++
	k.senderStarting = true
	go k.runSender()
}

// runSender sends batches until the queues are empty.
func (k *locker) runSender() {
	failures := 0
	for b := k.takeBatch(true); b != nil; b = k.takeBatch(false) {
		results, err := k.send(b)
		k.noteSent(err)
		if k.settle(b, results, err) {
			failures = 0
			continue
		}
		sleep(k.following, backoff(failures))
		failures++
	}
}

func (k *locker) noteSent(err error) {
	if !undecided(err) {
		err = nil // the calls get the refusal
	}
	k.health.note(k.following, dutyLocks, err)
}

// awaitSenders waits until no request is queued or in flight, or ctx ends.
func (k *locker) awaitSenders(ctx context.Context) {
	k.mu.Lock()
	drained := k.drained
	k.mu.Unlock()
	if drained == nil {
		return
	}
	select {
	case <-drained:
	case <-ctx.Done():
	}
}

// takeBatch returns the next request. If there is none, the sender has ended.
func (k *locker) takeBatch(isFirst bool) *lockBatch {
	k.mu.Lock()
	defer k.mu.Unlock()
	if isFirst {
		k.senderStarting = false
	}
	b := &lockBatch{leaseEnd: k.leaseEnd}
	b.fill(&b.releases, &k.releases, useUnwanted)
	if k.leaseEnd != 0 {
		b.fill(&b.acquires, &k.acquires, useAwaited)
	}
	if b.size() == 0 {
		k.senders--
		if k.senders == 0 {
			close(k.drained)
			k.drained = nil
		}
		return nil
	}
	for _, t := range b.acquires {
		t.sending = true
		if t.deadline == 0 {
			t.deadline = b.leaseEnd
		}
	}
	if !k.used {
		k.used = true
		k.follow(k.following, k.watchClock)
		k.follow(k.following, k.runAudits)
	}
	k.startSender()
	return b
}

// send returns a result for each acquire of the batch.
func (k *locker) send(b *lockBatch) ([]acquireResult, error) {
	body := struct {
		NodeID      uint64        `json:"node_id"`
		Incarnation uint64        `json:"incarnation,omitempty"`
		Release     []ticketID    `json:"release,omitempty"`
		Acquire     []acquireItem `json:"acquire,omitempty"`
	}{NodeID: k.nodeID, Incarnation: b.incarnation}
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
	r := &request{method: http.MethodPost, path: "/api/locks", lane: laneLock, needsUpgrade: true}
	r.body, _ = json.Marshal(&body) // strings, numbers and booleans cannot fail
	r.accept = into(&response, func() bool {
		for _, result := range response.Acquire {
			if !result.isValid() {
				return false
			}
		}
		return len(response.Release) == len(b.releases) && len(response.Acquire) == len(b.acquires)
	})
	a, err := k.c.t.do(k.sending, r)
	if a.uncertain {
		k.mu.Lock()
		for _, t := range b.acquires {
			t.mayExist = true
		}
		k.mu.Unlock()
	}
	return response.Acquire, err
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

// refusal returns the error for a refused item, with the status that its code has elsewhere.
func (r *acquireResult) refusal(name string) error {
	status := http.StatusConflict
	switch r.Code {
	case "node_not_found":
		status = http.StatusNotFound
	case "too_many_locks", "registry_full", "too_many_names":
		status = http.StatusInsufficientStorage
	}
	message := fmt.Sprintf("the lock on %q was not granted", name)
	return &RefusedError{Status: status, Code: r.Code, Message: message, Current: r.Current}
}

// settle applies the outcome of a batch. It returns false if the sender should pause.
func (k *locker) settle(b *lockBatch, results []acquireResult, err error) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	switch {
	case err == nil:
		k.applyResults(b, results)
	case k.closed != nil:
		k.failBatch(b, err)
		for _, t := range k.releases {
			k.forget(t, releaseFailure(err))
		}
	case undecided(err):
		k.requeue(b, err)
	default:
		k.failBatch(b, err)
	}
	for _, t := range b.acquires {
		t.sending = false
		if t.use == useUnwanted {
			k.discard(t)
		}
	}
	return !undecided(err)
}

func (k *locker) applyResults(b *lockBatch, results []acquireResult) {
	for _, t := range b.releases {
		k.forget(t, nil)
	}
	now := leaseClock()
	for i, t := range b.acquires {
		result := &results[i]
		if result.State == "refused" {
			k.applyRefusal(b, t, result.refusal(t.Name))
			continue
		}
		t.mayExist = true
		if result.State != "lost" {
			k.extend(t, b.leaseEnd, now)
		}
		k.learn(t, ticketStates[result.State], result.Token)
		k.handOut(t, now)
		k.startPoll()
	}
}

func (k *locker) applyRefusal(b *lockBatch, t *ticket, err error) {
	k.refuse(t, err)
	if leaseEnded(err) {
		k.endLease(b.incarnation, err)
		notify(k.beatNow)
	}
}

// failBatch gives an error to the calls of a batch. If a ticket remains in the cluster, it is found
// and released after a heartbeat.
func (k *locker) failBatch(b *lockBatch, err error) {
	for _, t := range b.releases {
		k.forget(t, releaseFailure(err))
	}
	for _, t := range b.acquires {
		k.applyRefusal(b, t, err)
	}
}

func releaseFailure(err error) error {
	if undecided(err) {
		return releaseUndecided(errors.Unwrap(err), err)
	}
	return err
}

// requeue sends an undecided batch again. Its tickets keep their ids, and so their places.
func (k *locker) requeue(b *lockBatch, err error) {
	for _, t := range b.acquires {
		if t.try {
			k.refuse(t, err)
		}
	}
	k.releases = append(k.releases, b.releases...)
	k.acquires = append(append([]*ticket(nil), b.acquires...), k.acquires...)
}
