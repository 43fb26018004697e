// Package sharing checks with porcupine the histories of many goroutines on one Go client, whose writes
// share requests. It also checks that no write replaces a later one of that client, even if it arrives
// after an election. tests/chaos/run sharing starts it.
package sharing

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"math/rand"
	"strconv"
	"sync"
	"testing"
	"time"

	"callsign.example/callsign"
	"callsign.example/callsign/callsigntest"
)

const (
	goroutines = 48
	callsEach  = 12
	keys       = 40 // of each kind, in each round
	lateKeys   = 6  // further ones, whose first write arrives at the end of the round
	limit      = 40 * time.Second
)

var (
	seed    = flag.Int64("seed", 1, "selects the calls and the faults")
	seconds = flag.Int("seconds", 25, "the time after which no round begins")
)

// round has a new client, because one that has met trouble shares nothing for a while.
type round struct {
	c       *callsign.Client
	session *callsign.Session
	lock    *callsign.Lock
	prefix  string
	began   time.Time
	kinds   []string    // of the calls
	odds    int         // one call of this many is cancelled
	late    *lateWrites // nil if no write of the round is kept back

	mu      sync.Mutex
	history []operation
	latest  map[string]uint64 // revisions, for conditions
}

func (r *round) start(endpoints []string) (err error) {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	r.c, err = callsign.New(callsign.Config{Endpoints: endpoints, Timeout: limit, Logger: log.New(io.Discard, "", 0)})
	if err != nil {
		return err
	}
	r.session, err = r.c.NewSession(ctx, callsign.SessionOptions{TTL: 5 * time.Minute})
	if err != nil {
		return err
	}
	r.lock, err = r.session.Lock(ctx, r.prefix+"lock")
	return err
}

func (r *round) stop() {
	_ = r.lock.Release(context.Background())
	_ = r.session.Close()
	r.c.Close()
}

func ofEntry(e callsign.Entry, err error) (version, error) {
	var refused *callsign.RefusedError
	if errors.As(err, &refused) && refused.Current != nil {
		e = *refused.Current
	}
	return version{e.ProcessID, e.Revision}, err
}

func (r *round) write(ctx context.Context, kind string, op *operation) (seen version, err error) {
	data := []byte(strconv.FormatUint(op.id, 10))
	switch kind {
	case "put":
		return ofEntry(r.c.Put(ctx, op.key, 1, op.id))
	case "swap":
		if op.ifRevision == 0 {
			return ofEntry(r.c.Put(ctx, op.key, 1, op.id))
		}
		return ofEntry(r.c.Put(ctx, op.key, 1, op.id, callsign.IfRevision(op.ifRevision)))
	case "session":
		return ofEntry(r.session.Put(ctx, op.key, op.id))
	case "set":
		seen.revision, err = r.c.SetValue(ctx, op.key, data)
	case "guarded":
		seen.revision, err = r.lock.SetValue(ctx, op.key, data)
	}
	if err == nil {
		seen.id = op.id
	}
	return seen, err
}

func (r *round) read(ctx context.Context, kind, key string) (seen version, err error) {
	if kind == "set" || kind == "guarded" {
		var v callsign.Value
		v, err = r.c.GetValue(ctx, key)
		seen.id, _ = strconv.ParseUint(string(v.Data), 10, 64)
		seen.revision = v.Revision
	} else {
		seen, err = ofEntry(r.c.Get(ctx, key))
	}
	if errors.Is(err, callsign.ErrNotFound) {
		return version{}, nil
	}
	return seen, err
}

// key needs no escaping in a URL, and is no part of another one.
func (r *round) key(kind string, index int) string {
	return fmt.Sprint(r.prefix, kind, "-", index, "-")
}

// perform makes a call, and records it. An id of 0 makes it a read.
func (r *round) perform(ctx context.Context, kind string, index int, id uint64) {
	op := operation{key: r.key(kind, index), id: id, isGuarded: kind == "guarded" && id != 0}
	if kind == "swap" {
		r.mu.Lock()
		op.ifRevision = r.latest[op.key]
		r.mu.Unlock()
	}
	op.call = time.Since(r.began)
	if id == 0 {
		op.seen, op.err = r.read(ctx, kind, op.key)
	} else {
		op.seen, op.err = r.write(ctx, kind, &op)
	}
	op.ret = time.Since(r.began)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.history = append(r.history, op)
	if op.seen.revision > r.latest[op.key] {
		r.latest[op.key] = op.seen.revision
	}
}

func (r *round) work(random *rand.Rand, firstID uint64) {
	for id := firstID; id < firstID+callsEach; id++ {
		kind, index := r.kinds[random.Intn(len(r.kinds))], random.Intn(keys)
		ctx, cancel := context.WithTimeout(context.Background(), 500*time.Millisecond<<random.Intn(7))
		if random.Intn(r.odds) == 0 {
			time.AfterFunc(time.Duration(random.Intn(8000))*time.Microsecond, cancel)
		}
		r.perform(ctx, kind, index, id)
		cancel()
		if random.Intn(3) == 0 {
			r.perform(context.Background(), kind, index, 0)
		}
	}
}

// overwrite cancels a write that the network keeps back, and then writes its key again. Before that, it
// makes some other writes, so that the cancellations of a round come at different times.
func (r *round) overwrite(random *rand.Rand, index int, firstID uint64) {
	kind, id := r.kinds[random.Intn(len(r.kinds))], firstID
	for range 1 + random.Intn(callsEach/2) {
		r.perform(context.Background(), kind, index, id)
		id++
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	r.late.await(r.key(kind, index), cancel)
	r.perform(ctx, kind, index, id)
	r.perform(context.Background(), kind, index, id+1)
}

func (r *round) run(random *rand.Rand) {
	var running sync.WaitGroup
	for i := 0; i < goroutines; i++ {
		running.Add(1)
		go func(own *rand.Rand, firstID uint64) {
			defer running.Done()
			if r.late != nil && i < lateKeys {
				r.overwrite(own, keys+i, firstID)
			} else {
				r.work(own, firstID)
			}
		}(rand.New(rand.NewSource(random.Int63())), uint64(1+i*callsEach))
	}
	running.Wait()
}

func (r *round) readAll() {
	for _, kind := range r.kinds {
		for index := range keys + lateKeys {
			r.perform(context.Background(), kind, index, 0)
		}
	}
}

// count adds the writes of a round to the totals of their outcomes.
func (r *round) count(totals map[string]int) {
	writesAt := map[uint64]int{}
	for _, op := range r.history {
		switch {
		case op.id == 0:
		case op.err == nil:
			totals["applied"]++
			writesAt[op.seen.revision]++
		case op.isRefused():
			totals["refused"]++
		case errors.Is(op.err, callsign.ErrUnknown):
			totals["unknown"]++
		default:
			totals["unavailable"]++
		}
	}
	for _, n := range writesAt {
		if n > 1 {
			totals["shared"] += n
		}
	}
}

// disturb makes a fault of the cluster, and ends it.
func disturb(box *callsigntest.Sandbox, random *rand.Rand) {
	victim := callsigntest.Replica(1 + random.Intn(len(box.Endpoints)))
	length := time.Duration(random.Intn(1000)) * time.Millisecond
	switch random.Intn(3) {
	case 0:
		box.Kill(victim)
		box.Restart(victim)
	case 1:
		box.Pause(victim)
		time.Sleep(length)
		box.Resume(victim)
	case 2:
		box.Isolate(victim)
		time.Sleep(length)
		box.Heal()
	}
}

// elect makes another replica the leader.
func elect(box *callsigntest.Sandbox) {
	former := box.Kill(callsigntest.Leader)
	box.Leader() // waits for the successor
	box.Restart(former)
}

// isComplete reports whether the run has met each situation that it checks.
func isComplete(totals map[string]int) bool {
	for _, situation := range []string{"shared", "refused", "unknown", "late-alone", "late-shared"} {
		if totals[situation] == 0 {
			return false
		}
	}
	return true
}

func TestSharedWritesAreLinearizable(t *testing.T) {
	box, late := callsigntest.Start(t), &lateWrites{}
	var endpoints []string
	for _, endpoint := range box.Endpoints {
		endpoints = append(endpoints, startNetwork(t, endpoint, late))
	}
	kinds := []string{"put", "swap", "session", "set", "guarded"}
	random, totals := rand.New(rand.NewSource(*seed)), map[string]int{}
	end := time.Now().Add(time.Duration(*seconds) * time.Second)
	for n := 0; time.Now().Before(end) || !isComplete(totals); n++ {
		r := &round{prefix: fmt.Sprint("round", n, "-"), began: time.Now(), odds: 30 << random.Intn(6), latest: map[string]uint64{}}
		r.kinds = []string{kinds[n%len(kinds)], kinds[random.Intn(len(kinds))]}
		if n%4 == 1 {
			r.late = late
		}
		if err := r.start(endpoints); err != nil {
			t.Fatal(err)
		}
		done := make(chan struct{})
		go func(own *rand.Rand) {
			defer close(done)
			r.run(own)
		}(rand.New(rand.NewSource(random.Int63())))
		if n%4 == 3 {
			disturb(box, random)
		}
		<-done
		if r.late != nil {
			elect(box)
			alone, shared := late.deliver(t)
			totals["late-alone"] += alone
			totals["late-shared"] += shared
		}
		r.readAll()
		r.stop()
		if err := judge(r.history); err != nil {
			t.Fatalf("seed %d, round %d: %v", *seed, n, err)
		}
		r.count(totals)
		totals["rounds"]++
	}
	fmt.Printf("chaos: seed=%d sharing %v\n", *seed, totals)
}
