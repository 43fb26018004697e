package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"math/rand"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"
)

// Real programs that know all replicas: candidates for names (candidates.go), an operator who
// disturbs the holders (operator.go), a `callsign watch` for each replica, and a keeper. They use
// an environment that the other clients do not.

// tests/client/application.c has the same name and leases.
const (
	appName  = "leader"
	leadTTL  = 3 * time.Second
	keepTTL  = 6 * time.Second
	expired  = 5 // CALLSIGN_NODE_EXPIRED
	appPause = 50 * time.Millisecond

	ownProgram = "tests/client/application"

	tickEvery = 200 * time.Millisecond

	clockMonotonic = 1
)

// stamp is a revision at a time of the history.
type stamp struct {
	Revision uint64 `json:"revision"`
	At       int64  `json:"at"`
}

// applications is what these programs did.
type applications struct {
	Turns    []*turn   `json:"turns"`
	Deeds    []*deed   `json:"deeds"`    // of the operator
	Scripts  []*script `json:"scripts"`  // those that have ended
	Drains   []*drain  `json:"drains"`   // those that have ended
	Lookups  []lookup  `json:"lookups"`  // of the operator
	Ticks    []stamp   `json:"ticks"`    // acknowledged changes of a name
	Seen     [][]stamp `json:"seen"`     // by watcher: what it printed
	Expiries []int64   `json:"expiries"` // of the keeper
	Writes   uint64    `json:"writes"`   // that this program sent
	Replicas int       `json:"replicas"`
	// Drains that were refused because another host was drained.
	DrainsRefused int `json:"drains_refused"`
	records

	mu         sync.Mutex
	run        *run
	candidates []*candidate
	reporting  []*candidate // for reportedName
	healed     int64        // when the cluster was ready after all faults, or forever
	origin     int64        // the beginning of the history, in nanoseconds of CLOCK_MONOTONIC
}

func monotonic() int64 {
	var t syscall.Timespec
	syscall.Syscall(syscall.SYS_CLOCK_GETTIME, clockMonotonic, uintptr(unsafe.Pointer(&t)), 0)
	return t.Nano()
}

func (r *run) newApplications() *applications {
	a := &applications{Replicas: r.o.replicas, run: r,
		healed: forever, origin: monotonic() - r.history.now()}
	a.records = records{Accounts: map[string]*account{}, Epoch: dayAtBoot + a.origin}
	if a.hasReportedName() {
		a.reporting = a.reporters()
	}
	if r.o.locks {
		a.candidates = a.allCandidates()
	} else {
		a.candidates = a.candidatesInC()
		a.Seen = make([][]stamp, r.o.replicas)
	}
	return a
}

// env returns the environment. Guests of lunatic are always in 1, which is free only with --locks.
func (a *applications) env() string {
	if a.run.o.locks {
		return "1"
	}
	return "3"
}

// built returns the path of a program of the build.
func (a *applications) built(name string) string {
	return filepath.Join(a.run.o.applications, name)
}

// runAll returns when the context has ended, and all programs with it.
func (a *applications) runAll(ctx context.Context) {
	jobs := []func(){func() { a.tick(ctx) }, func() { a.newOperator().operate(ctx) }}
	if a.hasSteeredName() {
		jobs = append(jobs, func() { a.newSteerer().steer(ctx) })
	}
	if a.hasDrains() {
		jobs = append(jobs, func() { a.drainHosts(ctx) })
	}
	if a.hasReportedName() {
		jobs = append(jobs, func() { a.moveReporters(ctx) })
		for _, name := range append([]string{reportedName, steeredName}, lockNames...) {
			name := name
			jobs = append(jobs, func() { a.collect(ctx, name) })
		}
	}
	for i := 0; a.hasScripts() && i < len(standbys); i++ {
		i := i
		jobs = append(jobs, func() { a.runScripts(ctx, i) })
	}
	for _, p := range a.services() {
		jobs = append(jobs, func() { a.repeat(ctx, p) })
	}
	var all sync.WaitGroup
	for _, job := range jobs {
		all.Add(1)
		go func(job func()) {
			defer all.Done()
			job()
		}(job)
	}
	all.Wait()
}

// service is a program that is started again whenever it has ended, as by a service manager.
type service struct {
	words func() []string
	take  func(from *process, line string)
	rest  time.Duration // at most, before a start
	// Its status after an outage, if that is not one of callsign's.
	outageStatus int
	host         string // the one that it reports, if not that of the machine
}

// process is one start of a program.
type process struct {
	*os.Process
	killed atomic.Bool // by the operator
}

func fixed(words ...string) func() []string { return func() []string { return words } }

func (a *applications) services() []service {
	var all []service
	for _, c := range append(append([]*candidate{}, a.candidates...), a.reporting...) {
		c := c
		take := func(from *process, line string) { a.takeWork(c, from, line) }
		all = append(all, service{c.words, take, c.rest, c.outageStatus, c.host})
	}
	if a.hasLunatic() {
		all = append(all, a.lunaticProxy())
	}
	for i := range a.Seen {
		i, endpoints := i, a.endpoints(i)
		words := []string{a.built("callsign"), "watch", "tick", "--env", a.env(), "--json"}
		if a.run.plant.has(loyalWatchers) {
			endpoints = endpoints[:1]
			words = append(words, "--fixed-endpoints")
		}
		watch := fixed(append(words, "--endpoint", strings.Join(endpoints, ","))...)
		take := func(_ *process, line string) { a.takeEvent(i, line) }
		all = append(all, service{words: watch, take: take})
	}
	// A restore would end the lease of the keeper.
	if !a.run.o.locks {
		keep := append([]string{a.built(ownProgram), "keep"}, a.endpoints(0)...)
		all = append(all, service{words: fixed(keep...), take: a.takeKeeperEvent})
	}
	return all
}

// endpoints returns the URLs of all replicas, each program in its own order.
func (a *applications) endpoints(first int) []string {
	var urls []string
	for i := 0; i < a.Replicas; i++ {
		urls = append(urls, "http://"+a.run.lab.httpAddress(1+(first+i)%a.Replicas))
	}
	return urls
}

func (a *applications) repeat(ctx context.Context, p service) {
	// Each service has a file of its own, because in a shared one some programs overwrite the others.
	log, err := os.CreateTemp(a.run.o.dir, "application-*.log")
	if err != nil {
		a.run.find("harness", "%v", err)
		return
	}
	defer log.Close()
	for wait(ctx, appPause+time.Duration(rand.Int63n(int64(p.rest)+1))) {
		words := p.words()
		if err := a.runProgram(ctx, log, p, words); err != nil && ctx.Err() == nil {
			a.run.find("application", "%s: %v; see %s", strings.Join(words, " "), err, log.Name())
			return
		}
	}
}

// runProgram returns an error unless the program ends as it may during faults.
func (a *applications) runProgram(ctx context.Context, log *os.File, p service,
	words []string) error {
	const unavailable, unknownOutcome = 4, 5
	cmd := exec.CommandContext(ctx, words[0], words[1:]...)
	cmd.Stderr, cmd.SysProcAttr = log, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	// The command's cache of members stays with the other files of this run.
	cache, err := filepath.Abs(filepath.Join(filepath.Dir(log.Name()), "cache"))
	if err != nil {
		return err
	}
	cmd.Env = append(os.Environ(), "CACHE_DIRECTORY="+cache)
	if p.host != "" {
		cmd.Env = append(cmd.Env, "CALLSIGN_HOLDER_HOST="+p.host)
	}
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = startOnOwnThread(cmd)
	}
	if err != nil {
		return err
	}
	started := &process{Process: cmd.Process}
	for lines := bufio.NewScanner(out); lines.Scan(); {
		p.take(started, lines.Text())
	}
	err = cmd.Wait()
	a.noteExit(started)
	code := cmd.ProcessState.ExitCode()
	isOutage := code == unavailable || code == unknownOutcome || code == p.outageStatus
	isPlanned := a.run.o.locks && words[1] == "run" && (code == exitPlanned || code == exitUnhealthy)
	if isOutage || isPlanned || started.killed.Load() {
		return nil
	}
	return err
}

// takeKeeperEvent reads a line of `application keep`.
func (a *applications) takeKeeperEvent(_ *process, line string) {
	var event, at int64
	if _, err := fmt.Sscanf(line, "event %d %d", &event, &at); err != nil {
		a.run.find("application", "%q: %v", line, err)
	} else if event == expired {
		a.Expiries = append(a.Expiries, at-a.origin)
	}
}

// takeEvent reads a line of `callsign watch --json`.
func (a *applications) takeEvent(watcher int, line string) {
	var seen stamp
	if err := json.Unmarshal([]byte(line), &seen); err != nil {
		a.run.find("application", "%q: %v", line, err)
		return
	}
	seen.At = a.run.history.now()
	a.Seen[watcher] = append(a.Seen[watcher], seen)
}

// send sends a request to a random replica.
func (a *applications) send(rng *rand.Rand, what *request, timeout time.Duration) (*answer, error) {
	l := &link{address: a.run.lab.httpAddress(1 + rng.Intn(a.Replicas)), timeout: timeout}
	defer l.close()
	if what.method != "GET" {
		a.mu.Lock()
		a.Writes++
		a.mu.Unlock()
	}
	return l.do(what)
}

func (a *answer) revision() uint64 {
	revision, _ := strconv.ParseUint(a.header.Get("Callsign-Revision"), 10, 64)
	return revision
}

// tick makes the changes that the watchers have to see.
func (a *applications) tick(ctx context.Context) {
	rng := rand.New(rand.NewSource(a.run.o.seed))
	for i := 1; wait(ctx, tickEvery); i++ {
		put := &request{method: "POST", target: "/api/registry?env_id=" + a.env(),
			body: []byte(fmt.Sprintf(`{"name":"tick","node_id":1,"process_id":%d}`, i))}
		if answer, err := a.send(rng, put, beatTimeout); err == nil && answer.status/100 == 2 {
			a.Ticks = append(a.Ticks, stamp{answer.revision(), a.run.history.now()})
		}
	}
}
