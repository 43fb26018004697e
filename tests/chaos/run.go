package main

import (
	"context"
	"fmt"
	"math/rand"
	"os"
	"path/filepath"
	"sort"
	"strings"
	"sync"
	"time"
)

const (
	formMax   = 30 * time.Second // until a new cluster is ready
	healMax   = 20 * time.Second // until the cluster is ready after all faults have ended
	equalMax  = 10 * time.Second // until all replicas have applied the same index
	lookUpMax = 20 * time.Second // to look up all names at the end, for each replica

	coverageSeconds = 20 // a run of this length has to contain each kind of operation
)

// run is one cluster with its clients and faults, and the verdict.
type run struct {
	o                 *options
	plant             plant
	lab               *lab
	replicas          []*replica // by id
	history           *history
	watcher           *watcher
	nemesis           *nemesis
	gateways          []*gateway
	gatewayNemesis    *nemesis
	mirror            *mirror // nil: no names are looked up in memory
	length            time.Duration
	snapshotThreshold int
	snapshotTrailing  int
	healed            time.Duration
	end               ending
	began             time.Time
	plantedWork       sync.WaitGroup // requests that simulated bugs have still to send
	linkCut           *linkCut       // the partition of a link scenario, or nil
	measured          string         // the figures of a link scenario

	mu      sync.Mutex
	ending  bool // streams do not change to another replica any more
	verdict *verdict
	tallies map[string]int
	events  *os.File
}

// find reports a violation, from any goroutine.
func (r *run) find(kind, format string, a ...interface{}) {
	r.note("FOUND %s: "+format, append([]interface{}{kind}, a...)...)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.verdict.find(kind, format, a...)
}

// note writes a line to events.log.
func (r *run) note(format string, a ...interface{}) {
	r.mu.Lock()
	defer r.mu.Unlock()
	line := fmt.Sprintf("%8.3f s  %s\n", time.Since(r.began).Seconds(), fmt.Sprintf(format, a...))
	fmt.Fprint(r.events, line)
	if r.o.verbose {
		fmt.Print("chaos: ", line)
	}
}

// noteDisturbance records a time in which a fault happened or the leader
// changed: leases may last longer then.
func (r *run) noteDisturbance(from, to int64) {
	r.mu.Lock()
	r.end.Disturbed = append(r.end.Disturbed, span{from, to})
	r.mu.Unlock()
}

func (r *run) tally(what string) {
	r.mu.Lock()
	r.tallies[what]++
	r.mu.Unlock()
}

// runOnce runs one cluster under faults and judges it. An error means that the
// run was not possible or was interrupted, and is no verdict.
func runOnce(ctx context.Context, o *options) (*run, error) {
	r := &run{o: o, plant: o.plant, verdict: &verdict{}, tallies: map[string]int{},
		length: time.Duration(o.seconds) * time.Second, began: time.Now()}
	var err error
	if r.events, err = os.Create(filepath.Join(o.dir, "events.log")); err != nil {
		return nil, err
	}
	defer r.events.Close()
	kinds, err := selectFaults(o.faults)
	if err != nil {
		return nil, err
	}
	if o.released != "" {
		kinds = append(kinds, versionFault)
	}
	if r.lab, err = newLab(o.replicas, o.netns == "yes"); err != nil {
		return nil, err
	}
	defer r.lab.close()
	kinds = r.possible(kinds)
	if err := r.prepare(kinds); err != nil {
		return nil, err
	}
	if err := r.runCluster(ctx, kinds); err != nil {
		r.keep()
		return nil, err
	}
	r.conclude(kinds)
	return r, nil
}

// possible returns the faults that this machine can produce, and prints the
// others with the reason.
func (r *run) possible(kinds []*fault) []*fault {
	var can []*fault
	skipped := map[string][]string{}
	for _, f := range kinds {
		if why := f.possible(r); why != "" {
			skipped[why] = append(skipped[why], f.name)
		} else {
			can = append(can, f)
		}
	}
	for why, names := range skipped {
		fmt.Printf("chaos: SKIPPED %s: %s\n", strings.Join(names, " "), why)
	}
	return can
}

// prepare chooses the options of the replicas. The seed decides.
func (r *run) prepare(kinds []*fault) error {
	rng := rand.New(rand.NewSource(r.o.seed))
	thresholds := []int{32, 100, 400, 2000}
	if r.o.locks || r.o.values {
		thresholds = thresholds[:2] // such a run has only some hundred entries
	}
	r.snapshotThreshold = thresholds[rng.Intn(len(thresholds))]
	r.snapshotTrailing = 1 + rng.Intn(r.snapshotThreshold)
	has := map[string]bool{}
	for _, f := range kinds {
		has[f.name] = true
	}
	r.replicas = make([]*replica, r.o.replicas+1)
	// At least one replica has a disk that can be filled, and one a clock that can be set.
	full, wrong := 1+rng.Intn(r.o.replicas), 1+rng.Intn(r.o.replicas)
	for id := 1; id <= r.o.replicas; id++ {
		p := &replica{run: r, id: id, folder: filepath.Join(r.o.dir, fmt.Sprintf("replica-%d", id)),
			program: r.o.bin, broke: map[int]bool{}, stopped: make(chan struct{})}
		if r.o.released != "" {
			p.program = r.o.released
		}
		p.mounted = has["disk-full"] && (id == full || rng.Intn(2) == 0)
		if has["clock"] && (id == wrong || rng.Intn(2) == 0) {
			p.clock = p.folder + ".clock"
		}
		if err := p.prepare(); err != nil {
			return err
		}
		r.replicas[id] = p
	}
	if r.lab.net != nil {
		r.lab.net.seed(r.o.seed)
	}
	return nil
}

// runCluster runs the cluster from its first start until it is stopped.
func (r *run) runCluster(ctx context.Context, kinds []*fault) error {
	r.history = newHistory()
	r.watcher = newWatcher(r)
	r.nemesis = newNemesis(r)
	done := make(chan struct{})
	watching, stopWatching := context.WithCancel(ctx)
	for _, p := range r.replicas[1:] {
		p.want()
		go p.supervise(done)
		go r.watcher.watch(watching, p.id)
	}
	err := r.phases(ctx, kinds)
	stopWatching()
	close(done)
	for _, p := range r.replicas[1:] {
		<-p.stopped
		p.terminate()
	}
	return err
}

func (r *run) phases(ctx context.Context, kinds []*fault) error {
	took, err := r.watcher.awaitReady(ctx, formMax)
	if err != nil {
		return fmt.Errorf("the new cluster was not ready %v", err)
	}
	r.note("a new cluster of %d replicas was ready after %d ms", r.o.replicas, took.Milliseconds())
	r.noteDisturbance(0, r.history.now())
	if r.o.locks {
		return r.lockPhases(ctx, kinds)
	}
	if r.o.values {
		return r.valuePhases(ctx, kinds)
	}
	if r.o.gateways {
		return r.gatewayPhases(ctx, kinds)
	}
	if r.o.mirror != "" {
		if err := r.startMirror(); err != nil {
			return err
		}
	}
	var following sync.WaitGroup
	streaming, stop := context.WithCancel(ctx)
	r.end.Streams = r.newStreams()
	for _, s := range r.end.Streams {
		following.Add(1)
		go func(s *stream) {
			defer following.Done()
			s.follow(streaming, r)
		}(s)
	}
	r.load(ctx, kinds)
	r.stopMirror()
	err = r.checkHealed(ctx)
	stop()
	following.Wait()
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err != nil {
		r.find("liveness", "%v", err)
	}
	return nil
}

// checkHealed waits until streams and replicas have the last state, and looks
// up all names, after all faults have ended.
func (r *run) checkHealed(ctx context.Context) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	r.plantedWork.Wait()
	if err := r.awaitStreams(ctx, r.end.Streams); err != nil {
		return err
	}
	if err := r.lookUpAll(ctx); err != nil {
		return err
	}
	var err error
	r.end.Revision, err = r.watcher.awaitEqual(ctx, equalMax)
	r.judgeUpgrade()
	return err
}

// load runs the clients while faults happen, and continues until the leases
// that were taken before have ended.
func (r *run) load(ctx context.Context, kinds []*fault) {
	working, rest := context.WithCancel(ctx)
	defer rest()
	var busy, nodes sync.WaitGroup
	dying := make(chan struct{})
	begin := func(group *sync.WaitGroup, work func()) {
		group.Add(1)
		go func() {
			defer group.Done()
			work()
		}()
	}
	for _, w := range r.newWorkers(working) {
		w := w
		begin(&busy, func() { w.work(working) })
	}
	for i := 0; i < claimants; i++ {
		w := r.newWorker(working, claimClient+i, 0)
		begin(&busy, func() { w.compete(working) })
	}
	for i := 0; i < nodesAtOnce; i++ {
		n := &nodeWorker{worker: r.newWorker(working, nodeClient+i, 0)}
		begin(&nodes, func() { n.live(working, dying) })
	}
	if r.o.applications != "" {
		r.end.Applications = r.newApplications()
		begin(&busy, func() { r.end.Applications.runAll(working) })
	}
	r.strikeAndHeal(ctx, kinds)
	close(dying)
	// Without faults all leases end in time. Clients continue until then, because their later
	// look-ups show whether the names were removed.
	calm := time.Now().Add(time.Duration(leaseTTLMs+leaseTTLSpan)*time.Millisecond + leaseSlack)
	nodes.Wait()
	wait(ctx, time.Until(calm))
	rest()
	busy.Wait()
}

// strikeAndHeal lets the faults happen, and waits until the cluster is ready again.
func (r *run) strikeAndHeal(ctx context.Context, kinds []*fault) {
	striking, stop := context.WithTimeout(ctx, r.length)
	if r.o.scenario != nil {
		r.strikeLink(striking)
	} else {
		r.nemesis.carryOut(striking, plan(r.o.seed, r.length, kinds))
	}
	stop()
	r.note("all faults have ended")
	var err error
	if r.healed, err = r.watcher.awaitReady(ctx, healMax); err != nil && ctx.Err() == nil {
		r.find("liveness", "the cluster was not ready again after all faults had ended: %v", err)
	}
	r.note("ready again after %d ms", r.healed.Milliseconds())
}

func (r *run) judgeFaultCount(n *nemesis, kinds []*fault) {
	min := faultsPerMinuteMin * r.o.seconds / 60
	if len(kinds) > 0 && n.count() < min {
		r.find("harness", "only %d faults happened; expected at least %d", n.count(), min)
	}
}

// conclude checks logs, coverage and history, and completes the verdict.
func (r *run) conclude(kinds []*fault) {
	for _, p := range r.replicas[1:] {
		p.inspect()
	}
	r.judgeFaultCount(r.nemesis, kinds)
	if r.linkCut != nil && r.linkCut.end > 0 {
		r.o.scenario.judge(r, r.linkCut)
	}
	if r.o.values {
		r.judgeShardCoverage()
	} else if !r.o.locks && !r.o.gateways {
		r.judgeCoverage()
	}
	v := judge(r.history.ops, r.end, r.o.dir)
	r.mu.Lock()
	r.verdict.findings = append(r.verdict.findings, v.findings...)
	for kind, n := range v.counts {
		if r.verdict.counts == nil {
			r.verdict.counts = map[string]int{}
		}
		r.verdict.counts[kind] += n
	}
	failed := len(r.verdict.findings) > 0
	r.mu.Unlock()
	if failed {
		r.keep()
	}
}

// keep saves data and history after a failure.
func (r *run) keep() {
	for _, p := range r.replicas[1:] {
		p.keep()
	}
	path := filepath.Join(r.o.dir, "history.jsonl")
	if err := saveHistory(path, r.history.ops, r.end); err != nil {
		fmt.Printf("chaos: %v\n", err)
	}
}

// features counts the operations of each kind that has its own check.
func (r *run) features() map[string]int {
	n := map[string]int{"leases_judged": judgedLeases(r.history.ops, inOrder(r.end.Disturbed))}
	for _, o := range r.history.ops {
		switch {
		case o.Kind == opBatch && o.changed():
			n["batches"]++
		case o.Kind == opBatch && o.Code == batchRefused:
			n["batches_refused"]++
		case o.Claim != "":
			n["claims"]++
		case o.Kind == opList && o.succeeded():
			n["lists"]++
		case o.Kind == opBeat && o.succeeded():
			n["heartbeats"]++
		}
		if o.Tries > 1 && o.Outcome == decided {
			n["keys_resolved"]++
		}
		n["replays"] += len(o.Replays)
	}
	for _, s := range r.end.Streams {
		n["events"] += len(s.Events)
	}
	if a := r.end.Applications; a != nil {
		n["leaderships"], n["removals"] = len(a.Turns), len(a.Deeds)
		n["ticks_judged"] = len(a.judgedTicks(a.healthOf(r.history.ops)))
	}
	return n
}

// judgeCoverage reports checks that had nothing to judge in a run of at least
// coverageSeconds: passing them would prove nothing.
func (r *run) judgeCoverage() {
	answered := map[int]int{}
	for _, o := range r.history.ops {
		if o.Outcome == decided {
			answered[o.By]++
		}
	}
	for id := 1; id <= r.o.replicas; id++ {
		if answered[id] < 10*r.o.seconds && (r.linkCut == nil || r.linkCut.victim != id) {
			r.find("harness", "replica %d answered only %d operations", id, answered[id])
		}
	}
	n := r.features()
	for _, what := range []string{"leases_judged", "batches", "batches_refused", "claims", "lists",
		"heartbeats", "replays", "events"} {
		if n[what] == 0 && r.o.seconds >= coverageSeconds {
			r.find("harness", "this run had no %s", what)
		}
	}
	if r.o.applications != "" && n["leaderships"] == 0 && r.o.seconds >= coverageSeconds {
		r.find("harness", "no application has led")
	}
	if r.o.mirror != "" && r.tallies["from memory"] == 0 && r.o.seconds >= coverageSeconds {
		r.find("harness", "no name was found in the memory of the mirror")
	}
}

func (r *run) found(kind string) bool { return r.verdict.counts[kind] > 0 }

// listCounts returns " (a 1, b 2)", or nothing if there are no counts.
func listCounts(counts map[string]int) string {
	if len(counts) == 0 {
		return ""
	}
	var texts []string
	for name, n := range counts {
		texts = append(texts, fmt.Sprintf("%s %d", name, n))
	}
	sort.Strings(texts)
	return " (" + strings.Join(texts, ", ") + ")"
}

func (r *run) summaryOfRequests() string {
	outcomes := map[outcome]int{}
	for _, o := range r.history.ops {
		outcomes[o.Outcome]++
	}
	text := fmt.Sprintf(" ops=%d decided=%d refused=%d unknown=%d", len(r.history.ops),
		outcomes[decided], outcomes[refused], outcomes[unknown])
	features := r.features()
	for _, what := range []string{"batches", "claims", "keys_resolved", "replays", "leases_judged",
		"events", "leaderships", "removals", "ticks_judged"} {
		text += fmt.Sprintf(" %s=%d", what, features[what])
	}
	return text
}

// summary returns the figures of the run, as one line.
func (r *run) summary() string {
	text := fmt.Sprintf("seed=%d replicas=%d netns=%s seconds=%d revision=%d leader_terms=%d "+
		"digests_compared=%d ready_after_ms=%d faults=%d", r.o.seed, r.o.replicas, r.o.netns,
		r.o.seconds, r.end.Revision, r.watcher.leaderTerms(), r.watcher.compared,
		r.healed.Milliseconds(), r.nemesis.count())
	text += listCounts(r.nemesis.struck)
	if r.o.locks {
		text += r.end.Applications.summary()
	} else if r.o.values {
		text += r.summaryOfShards()
	} else if r.o.gateways {
		text += r.summaryOfGateways()
	} else {
		text += r.summaryOfRequests()
	}
	if n := r.tallies["from memory"]; n > 0 {
		text += fmt.Sprintf(" from_memory=%d", n)
	}
	if n := r.tallies["stopped by its disk"]; n > 0 {
		text += fmt.Sprintf(" stopped_by_disk=%d", n)
	}
	if r.lab.net != nil {
		s := r.lab.net.snapshot()
		text += fmt.Sprintf(" frames=%d dropped=%d delayed=%d corrupted=%d duplicated=%d reset=%d",
			s.Passed, s.Dropped, s.Delayed, s.Corrupted, s.Duplicated, s.Reset)
	}
	return text
}

func (r *run) report(o *options) int {
	fmt.Printf("chaos: %s\n", r.summary())
	if len(r.verdict.findings) == 0 {
		fmt.Println("chaos: PASS")
		return exitPass
	}
	r.verdict.print()
	fmt.Printf("chaos: FAIL: seed %d; history, pictures, logs and data are in %s\n", o.seed, o.dir)
	return exitFail
}
