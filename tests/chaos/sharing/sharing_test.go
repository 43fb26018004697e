// Package sharing checks with porcupine the histories of many goroutines on one Go client, whose writes
// share requests. tests/chaos/run sharing starts it.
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
	limit      = 40 * time.Second
)

var (
	seed    = flag.Int64("seed", 1, "selects the calls and the faults")
	seconds = flag.Int("seconds", 25, "the time after which no round begins")
	daemon  = flag.String("daemon", "", "another callsignd, such as that of the last release")
)

// round has a new client, because one that has met trouble shares nothing for a while.
type round struct {
	c       *callsign.Client
	session *callsign.Session
	lock    *callsign.Lock
	prefix  string
	began   time.Time
	kinds   []string // of the calls
	odds    int      // one call of this many is cancelled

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

// perform makes a call, and records it. An id of 0 makes it a read.
func (r *round) perform(ctx context.Context, kind string, index int, id uint64) {
	op := operation{key: fmt.Sprint(r.prefix, kind, "/", index), id: id, isGuarded: kind == "guarded" && id != 0}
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

func (r *round) run(random *rand.Rand) {
	var running sync.WaitGroup
	for i := 0; i < goroutines; i++ {
		running.Add(1)
		go func(own *rand.Rand, firstID uint64) {
			defer running.Done()
			r.work(own, firstID)
		}(rand.New(rand.NewSource(random.Int63())), uint64(1+i*callsEach))
	}
	running.Wait()
	for _, kind := range r.kinds {
		for index := 0; index < keys; index++ {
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

func TestSharedWritesAreLinearizable(t *testing.T) {
	var options []callsigntest.Option
	if *daemon != "" {
		options = append(options, callsigntest.Daemon(*daemon))
	}
	box := callsigntest.Start(t, options...)
	var endpoints []string
	for _, endpoint := range box.Endpoints {
		endpoints = append(endpoints, startNetwork(t, endpoint))
	}
	kinds := []string{"put", "swap", "session", "set", "guarded"}
	random, totals := rand.New(rand.NewSource(*seed)), map[string]int{}
	hasAll := func() bool { return totals["shared"] > 0 && totals["refused"] > 0 && totals["unknown"] > 0 }
	end := time.Now().Add(time.Duration(*seconds) * time.Second)
	for n := 0; time.Now().Before(end) || !hasAll(); n++ {
		r := &round{prefix: fmt.Sprint(n, "/"), began: time.Now(), odds: 30 << random.Intn(6), latest: map[string]uint64{}}
		r.kinds = []string{kinds[n%len(kinds)], kinds[random.Intn(len(kinds))]}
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
		r.stop()
		if err := judge(r.history); err != nil {
			t.Fatalf("seed %d, round %d: %v", *seed, n, err)
		}
		r.count(totals)
		totals["rounds"]++
	}
	fmt.Printf("chaos: seed=%d sharing %v\n", *seed, totals)
}
