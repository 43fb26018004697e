package main

import (
	"context"
	"fmt"
	"math/rand"
	"os"
	"path/filepath"
	"sort"
	"strings"
	"time"
)

// plant is a simulated bug. This program changes requests or answers, so that the
// history is the same as with replicas that have the bug. A plus sign joins
// several of them.
type plant string

const (
	noPlant          plant = ""
	staleReads       plant = "stale-reads"        // linearizable reads and lists get stale answers
	unknownAsRefused plant = "unknown-as-refused" // the answer 504 becomes 503
	appliedTwice     plant = "applied-twice"      // an acknowledged put is applied again later
	keysForgotten    plant = "keys-forgotten"     // a repeated write is applied again
	halfBatches      plant = "half-batches"       // a part of a refused batch is applied
	secondSpawner    plant = "second-spawner"     // a client that should wait for a claim gets one
	earlyExpiry      plant = "early-expiry"       // acknowledged heartbeats do not renew the lease
	lateExpiry       plant = "late-expiry"        // a lease continues without heartbeats
	lostEvents       plant = "lost-events"        // a stream omits events
	staleMirrors     plant = "stale-mirrors"      // a mirror reports an age of 0
	deafLeaders      plant = "deaf-leaders"       // a leader does not notice that its name is gone
	loyalWatchers    plant = "loyal-watchers"     // a watcher stays with its replica
	earlyGrant       plant = "early-grant"        // a lock whose name is removed passes on without a release
	missingGuard     plant = "missing-guard"      // the guard of a write is ignored
	missingOrder     plant = "missing-order"      // its sequence number is ignored
	splitTrees       plant = "split-trees"        // a tree is not atomic with the rest of its transaction
)

// plants has all simulated bugs, with the kinds of findings that the judge has to
// report for each.
var plants = map[plant][]string{
	staleReads: {"linearizability"}, unknownAsRefused: {"linearizability"},
	appliedTwice: {"linearizability"}, keysForgotten: {"key", "twice"},
	halfBatches: {"refused"}, secondSpawner: {"claim"},
	// A heartbeat that is acknowledged after the lease has ended is not linearizable.
	earlyExpiry: {"linearizability"},
	lateExpiry:  {"lease"}, lostEvents: {"watch"}, staleMirrors: {"real-time"},
	deafLeaders: {"loss"}, loyalWatchers: {"behind"}, earlyGrant: {"overlap"},
	missingGuard: {"checkpoint"}, missingOrder: {"checkpoint"}, splitTrees: {"keys"},
}

const (
	plantTriesMax = 12
	twiceDelayMax = 40 * time.Millisecond
	lostEventRate = 400     // one event of this many is omitted
	madeUpTicket  = 1 << 40 // numbers of claims that the registry did not grant
)

func (p plant) all() []plant {
	var all []plant
	for _, name := range strings.Split(string(p), "+") {
		if name != "" {
			all = append(all, plant(name))
		}
	}
	return all
}

func (p plant) has(one plant) bool {
	for _, q := range p.all() {
		if q == one {
			return true
		}
	}
	return false
}

func (p plant) known() bool {
	for _, q := range p.all() {
		if plants[q] == nil {
			return false
		}
	}
	return true
}

func plantNames() string {
	var names []string
	for p := range plants {
		names = append(names, string(p))
	}
	sort.Strings(names)
	return strings.Join(names, ", ")
}

// request returns the request that is sent for an operation, changed by the bug.
func (p plant) request(o *op) *request {
	altered := *o
	altered.stale = p.has(staleReads) && (o.Kind == opGet || o.Kind == opList)
	if p.has(keysForgotten) {
		altered.Key = ""
	}
	return altered.request()
}

// answerUnsent sets the answer of an operation that the bug does not send. Returns
// whether it did.
func (p plant) answerUnsent(o *op) bool {
	if !p.has(earlyExpiry) || o.Kind != opBeat {
		return false
	}
	o.reply = reply{Outcome: decided, Status: 200}
	return true
}

// alterReply changes an answer as the bug would.
func (p plant) alterReply(r *run, o *op) {
	switch {
	case p.has(unknownAsRefused) && o.Status == 504:
		o.Outcome = refused
	case p.has(appliedTwice) && o.Kind == opPut && o.changed():
		r.sendLater(o.Replica, o.request())
	case p.has(halfBatches) && o.Code == batchRefused:
		for _, it := range o.Items[:o.RefusedAt] {
			if it.Kind == opPut {
				part := &op{Kind: opPut, Env: o.Env, Name: it.Name, New: it.New}
				r.sendLater(o.Replica, part.request())
				return
			}
		}
	case p.has(secondSpawner) && o.Kind == opClaim && o.Status == 409:
		o.Status, o.Code = 201, ""
		o.Claim = fmt.Sprintf("%d-0000000000000000", madeUpTicket+nextProcess())
	}
}

// sendLater sends a request after a short delay and ignores the answer.
func (r *run) sendLater(replica int, what *request) {
	delay := time.Duration(rand.Int63n(int64(twiceDelayMax)))
	r.plantedWork.Add(1)
	time.AfterFunc(delay, func() {
		defer r.plantedWork.Done()
		l := &link{address: r.lab.httpAddress(replica), timeout: clientTimeout}
		l.do(what)
		l.close()
	})
}

// sendLateHeartbeats continues the heartbeats of a node that has stopped.
func (p plant) sendLateHeartbeats(r *run, beat *op) {
	if !p.has(lateExpiry) {
		return
	}
	for after := ghostBeatsEvery; after < ghostBeatsLast; after += ghostBeatsEvery {
		r.plantedWork.Add(1)
		time.AfterFunc(after, func() {
			defer r.plantedWork.Done()
			l := &link{address: r.lab.httpAddress(beat.Replica), timeout: clientTimeout}
			l.do(beat.request())
			l.close()
		})
	}
}

// releaseEarly ends the ticket of a holder whose name was removed, and keeps no record of that.
func (p plant) releaseEarly(o *operator, t *target) {
	if !p.has(earlyGrant) {
		return
	}
	body := fmt.Sprintf(`{"node_id":%d,"release":[{"env_id":%s,"name":%q,"process_id":%d}]}`,
		t.entry.Node, o.env(), t.name, t.entry.Process)
	o.send(o.rng, &request{method: "POST", target: "/api/locks", body: []byte(body)}, clientTimeout)
}

// dropsEvent tells whether the bug omits an event of a stream.
func (p plant) dropsEvent(e *event) bool {
	return p.has(lostEvents) && e.Type == eventPut && rand.Intn(lostEventRate) == 0
}

// plantedRun is a run with simulated bugs.
type plantedRun struct {
	plant   plant
	faults  string
	seconds int // long enough to find the bugs with nearly every seed
}

// selfTest simulates each bug, and fails unless the judge finds it with one of
// plantTriesMax seeds. A run without a bug has to pass.
func selfTest(ctx context.Context, o *options) int {
	runs := []plantedRun{
		{noPlant, "pause,pause-majority", 4},
		{staleReads, "pause", 4},
		// While a majority is paused, writes time out. They are applied when it continues.
		{unknownAsRefused, "pause-majority", 12},
		{appliedTwice + "+" + staleMirrors, "none", 4},
		{keysForgotten, "none", 4},
		// Both fit into one run: secondSpawner never causes the finding that earlyExpiry needs.
		{secondSpawner + "+" + earlyExpiry, "none", 4},
		{halfBatches + "+" + lateExpiry + "+" + lostEvents, "none", 4},
		{deafLeaders + "+" + loyalWatchers, "long-pause", 12},
		{earlyGrant, "none", 6},
		{missingGuard, "none", 4},
		{missingOrder, "none", 4},
		{splitTrees, "none", 4},
	}
	status := exitPass
	for i, s := range runs {
		ok, err := tryPlantedRun(ctx, o, i, s)
		if err != nil {
			fmt.Printf("chaos: FAIL: self-test: %v; logs are in %s\n", err, o.dir)
			return exitFail
		}
		if !ok {
			status = exitFail
		}
	}
	if status == exitPass {
		fmt.Println("chaos: PASS: every planted bug was found")
	}
	return status
}

func tryPlantedRun(ctx context.Context, o *options, number int, s plantedRun) (bool, error) {
	for try := 0; try < plantTriesMax; try++ {
		mine := *o
		mine.plant, mine.faults, mine.seconds = s.plant, s.faults, s.seconds
		mine.locks = s.plant.has(earlyGrant)
		mine.values = s.plant.has(missingGuard) || s.plant.has(missingOrder)
		mine.gateways = s.plant.has(splitTrees)
		mine.seed = o.seed + int64(try)
		mine.dir = filepath.Join(o.dir, fmt.Sprintf("self-test-%d-%d", number, try))
		if err := os.MkdirAll(mine.dir, 0o755); err != nil {
			return false, err
		}
		r, err := runOnce(ctx, &mine)
		if err != nil {
			return false, err
		}
		if s.plant == noPlant {
			fmt.Printf("chaos: run without a simulated bug: %s\n", r.summary())
			r.verdict.print()
			return len(r.verdict.findings) == 0, nil
		}
		if missed := r.missed(); len(missed) == 0 {
			fmt.Printf("chaos: planted %s: found with seed %d: %s\n", s.plant, mine.seed,
				r.verdict.counted())
			return true, nil
		}
		fmt.Printf("chaos: planted %s: not found with seed %d (%s)\n", s.plant, mine.seed,
			r.verdict.counted())
	}
	fmt.Printf("chaos: FAIL: planted %s was not found\n", s.plant)
	return false, nil
}

// missed returns the kinds of findings that the judge should have reported for the
// simulated bugs, but did not.
func (r *run) missed() []string {
	var kinds []string
	for _, p := range r.plant.all() {
		for _, kind := range plants[p] {
			if !r.found(kind) {
				kinds = append(kinds, kind)
			}
		}
	}
	return kinds
}

// counted returns the number of findings of each kind, as text.
func (v *verdict) counted() string {
	var texts []string
	for kind, n := range v.counts {
		texts = append(texts, fmt.Sprintf("%d %s", n, kind))
	}
	sort.Strings(texts)
	if len(texts) == 0 {
		return "nothing"
	}
	return strings.Join(texts, ", ")
}
