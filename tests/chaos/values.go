package main

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand"
	"net/http"
	"sync"
	"time"

	"github.com/anishathalye/porcupine"
)

// With --values, holders compete for shards and write checkpoints under their locks. Each one writes
// once more after it has given up its lock, or was frozen for up to three leases. Some checkpoints
// are delayed or duplicated, and arrive after the next one is acknowledged.

const (
	shardCount      = 6
	holdersPerShard = 3
	holderTTL       = time.Second
	holderPause     = 25 * time.Millisecond
	checkpointsMax  = 15 // in one turn
	lateRate        = 4  // one checkpoint of this many is late
)

// shardHolder is one candidate for a shard. The shard is both the lock and the key.
type shardHolder struct {
	run   *run
	shard string
	rng   *rand.Rand
	link  *link
	steps []porcupine.Operation
}

func (r *run) valuePhases(ctx context.Context, kinds []*fault) error {
	working, rest := context.WithCancel(ctx)
	var busy sync.WaitGroup
	var holders []*shardHolder
	for i := 0; i < shardCount*holdersPerShard; i++ {
		h := &shardHolder{run: r, shard: fmt.Sprintf("shard/%d", i%shardCount),
			rng: rand.New(rand.NewSource(r.o.seed + int64(i)))}
		holders = append(holders, h)
		busy.Add(1)
		go func() {
			defer busy.Done()
			for working.Err() == nil {
				h.takeTurn(ctx, working)
			}
		}()
	}
	r.strikeAndHeal(ctx, kinds)
	rest()
	busy.Wait()
	var err error
	r.end.Revision, err = r.watcher.awaitEqual(ctx, equalMax)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err != nil {
		r.find("liveness", "%v", err)
	}
	r.judgeShards(holders)
	return nil
}

// ask repeats the request until its outcome is known. Status 0 means that it never was.
func (h *shardHolder) ask(ctx context.Context, what *request) *answer {
	ctx, cancel := context.WithTimeout(ctx, h.run.length+2*healMax)
	defer cancel()
	for wait(ctx, holderPause) {
		if h.link == nil {
			replica := 1 + h.rng.Intn(h.run.o.replicas)
			h.link = &link{address: h.run.lab.httpAddress(replica), timeout: holderTTL}
		}
		a, err := h.link.do(what)
		if err == nil && a.status < http.StatusInternalServerError {
			return a
		}
		h.link.close()
		h.link = nil
	}
	return &answer{}
}

func (h *shardHolder) record(began int64, s shardStep) {
	h.run.tally(s.kind)
	h.steps = append(h.steps, porcupine.Operation{Input: s, Call: began, Return: h.run.history.now()})
}

// acquire returns the token, or 0 when the context ends.
func (h *shardHolder) acquire(ctx context.Context, node uint64) uint64 {
	lease := &request{method: "PUT", target: fmt.Sprintf("/api/nodes/%d", node),
		body: []byte(fmt.Sprintf(`{"ttl_ms":%d}`, holderTTL.Milliseconds()))}
	body := fmt.Sprintf(`{"node_id":%d,"acquire":[{"name":%q,"process_id":1}]}`, node, h.shard)
	began := h.run.history.now()
	for wait(ctx, 4*holderPause) {
		var result struct {
			Acquire []struct {
				State string
				Token uint64
			}
		}
		h.ask(ctx, lease)
		a := h.ask(ctx, &request{method: "POST", target: "/api/locks", body: []byte(body)})
		if a.status != http.StatusOK || json.Unmarshal(a.body, &result) != nil {
			continue
		}
		if got := result.Acquire[0]; got.State == "held" {
			h.record(began, shardStep{kind: shardGranted, token: got.Token})
			return got.Token
		}
	}
	return 0
}

func (h *shardHolder) read(ctx context.Context) {
	began := h.run.history.now()
	a := h.ask(ctx, &request{method: "GET", target: "/api/values/" + h.shard})
	switch a.status {
	case http.StatusOK:
		h.record(began, shardStep{kind: shardRead, content: string(a.body)})
	case http.StatusNotFound:
		h.record(began, shardStep{kind: shardRead})
	default:
		h.run.find("answer", "a read of %s got %d %s", h.shard, a.status, a.body)
	}
}

// newCheckpoint returns a write whose sequence number is higher than all before.
func newCheckpoint(token uint64) shardStep {
	number := nextProcess()
	return shardStep{token: token, sequence: number, content: fmt.Sprintf("checkpoint-%d", number)}
}

// write uses a new idempotency key. So for a second copy, it is as if the first key was evicted.
func (h *shardHolder) write(ctx context.Context, step shardStep) {
	what := &request{method: "PUT", target: "/api/values/" + h.shard, body: []byte(step.content),
		headers: [][2]string{{"Idempotency-Key", decimal(nextProcess())}}}
	if !h.run.plant.has(missingGuard) {
		what.target += fmt.Sprintf("?lock=%s&token=%d", h.shard, step.token)
	}
	if !h.run.plant.has(missingOrder) {
		what.headers = append(what.headers, [2]string{"Callsign-Sequence", decimal(step.sequence)})
	}
	began := h.run.history.now()
	a := h.ask(ctx, what)
	var problem struct{ Code string }
	_ = json.Unmarshal(a.body, &problem)
	switch {
	case a.status == http.StatusOK || a.status == http.StatusCreated:
		step.kind = shardWritten
	case problem.Code == "lock_not_held":
		step.kind = shardFenced
	case problem.Code == "sequence_too_low":
		step.kind = shardOvertaken
	default:
		h.run.find("answer", "a write of %s got %d %s", h.shard, a.status, a.body)
		return
	}
	h.record(began, step)
}

// overtake delivers a checkpoint, or a second copy of it, after the next one.
func (h *shardHolder) overtake(ctx context.Context, token uint64) {
	late := newCheckpoint(token)
	if h.rng.Intn(2) == 0 {
		h.write(ctx, late)
	}
	h.write(ctx, newCheckpoint(token))
	h.write(ctx, late)
}

// takeTurn completes a turn that has begun, even if working ends.
func (h *shardHolder) takeTurn(ctx, working context.Context) {
	node := nextProcess()
	token := h.acquire(working, node)
	if token == 0 {
		return
	}
	for left := 1 + h.rng.Intn(checkpointsMax); left > 0; left-- {
		h.read(ctx)
		if h.rng.Intn(lateRate) == 0 {
			h.overtake(ctx, token)
		} else {
			h.write(ctx, newCheckpoint(token))
		}
	}
	if h.rng.Intn(3) == 0 {
		h.ask(ctx, &request{method: "DELETE", target: fmt.Sprintf("/api/nodes/%d", node)})
	} else {
		h.run.tally(shardFrozen)
		wait(ctx, time.Duration(h.rng.Int63n(int64(3*holderTTL))))
	}
	h.write(ctx, newCheckpoint(token))
	h.read(ctx)
}
