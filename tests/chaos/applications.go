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
	"syscall"
	"time"
	"unsafe"
)

// Real programs that know all replicas: candidates for one name, with `callsign run` and with
// callsign_lead(), a `callsign watch` for each replica, and a keeper. An operator removes the name
// of the leader now and then. They use an environment that the other clients do not.

// tests/client/application.c has the same environment, name and leases.
const (
	appEnv   = "3"
	appName  = "leader"
	leadTTL  = 3 * time.Second
	keepTTL  = 6 * time.Second
	expired  = 5 // CALLSIGN_NODE_EXPIRED
	appPause = 50 * time.Millisecond

	candidatesOfKind = 2
	tickEvery        = 200 * time.Millisecond
	removalsWithin   = 4 * time.Second

	clockMonotonic = 1
)

// stamp is a revision at a time of the history.
type stamp struct {
	Revision uint64 `json:"revision"`
	At       int64  `json:"at"`
}

// applications is what these programs did.
type applications struct {
	Work      map[uint64]span  `json:"work"`     // by fencing token
	Removals  map[uint64]int64 `json:"removals"` // by token: when it was acknowledged, or forever
	Ticks     []stamp          `json:"ticks"`    // acknowledged changes of a name
	Seen      [][]stamp        `json:"seen"`     // by watcher: what it printed
	Expiries  []int64          `json:"expiries"` // of the keeper
	Writes    uint64           `json:"writes"`   // that this program sent
	Replicas  int              `json:"replicas"`
	MayBeLate bool             `json:"may_be_late"` // released replicas keep stale streams open

	mu     sync.Mutex
	run    *run
	origin int64 // the beginning of the history, in nanoseconds of CLOCK_MONOTONIC
}

func monotonic() int64 {
	var t syscall.Timespec
	syscall.Syscall(syscall.SYS_CLOCK_GETTIME, clockMonotonic, uintptr(unsafe.Pointer(&t)), 0)
	return t.Nano()
}

// runApplications returns when the context has ended, and all programs with it.
func (r *run) runApplications(ctx context.Context) {
	a := &applications{Work: map[uint64]span{}, Removals: map[uint64]int64{},
		Seen: make([][]stamp, r.o.replicas), Replicas: r.o.replicas, MayBeLate: r.o.released != "",
		run: r, origin: monotonic() - r.history.now()}
	command := filepath.Join(r.o.applications, "callsign")
	own := filepath.Join(r.o.applications, "tests/client/application")
	lead := "lead"
	if r.plant.has(deafLeaders) {
		lead = "stubborn"
	}
	jobs := []func(){
		func() { a.tick(ctx) },
		func() { a.operate(ctx) },
		func() { a.repeat(ctx, a.takeLine, append([]string{own, "keep"}, a.endpoints(0)...)) },
	}
	for i := 0; i < candidatesOfKind; i++ {
		byCommand := []string{command, "run", appName, "--env", appEnv, "--ttl", leadTTL.String(),
			"--endpoint", strings.Join(a.endpoints(i), ","), "--", own, "work"}
		byLibrary := append([]string{own, lead}, a.endpoints(i+1)...)
		jobs = append(jobs, func() { a.repeat(ctx, a.takeLine, byCommand) },
			func() { a.repeat(ctx, a.takeLine, byLibrary) })
	}
	for i := range a.Seen {
		i, endpoints := i, a.endpoints(i)
		if r.plant.has(loyalWatchers) {
			endpoints = endpoints[:1]
		}
		watch := []string{command, "watch", "tick", "--env", appEnv, "--json", "--endpoint",
			strings.Join(endpoints, ",")}
		jobs = append(jobs, func() { a.repeat(ctx, func(line string) { a.takeEvent(i, line) }, watch) })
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
	r.end.Applications = a
}

// endpoints returns the URLs of all replicas, each program in its own order.
func (a *applications) endpoints(first int) []string {
	var urls []string
	for i := 0; i < a.Replicas; i++ {
		urls = append(urls, "http://"+a.run.lab.httpAddress(1+(first+i)%a.Replicas))
	}
	return urls
}

// repeat starts a program again whenever it has ended, as a service manager does.
func (a *applications) repeat(ctx context.Context, take func(line string), words []string) {
	path := filepath.Join(a.run.o.dir, "applications.log")
	log, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err == nil {
		defer log.Close()
	}
	for err == nil && wait(ctx, appPause) {
		err = runProgram(ctx, log, take, words)
	}
	if err != nil && ctx.Err() == nil {
		a.run.find("application", "%s: %v", strings.Join(words[:2], " "), err)
	}
}

// runProgram returns an error unless the program ends as it may during faults.
func runProgram(ctx context.Context, log *os.File, take func(line string), words []string) error {
	const unavailable, unknownOutcome = 4, 5
	cmd := exec.CommandContext(ctx, words[0], words[1:]...)
	cmd.Stderr, cmd.SysProcAttr = log, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = startOnOwnThread(cmd)
	}
	if err != nil {
		return err
	}
	for lines := bufio.NewScanner(out); lines.Scan(); {
		take(lines.Text())
	}
	err = cmd.Wait()
	if code := cmd.ProcessState.ExitCode(); code == unavailable || code == unknownOutcome {
		return nil
	}
	return err
}

// takeLine reads a line of tests/client/application.
func (a *applications) takeLine(line string) {
	var word string
	var number uint64
	var at int64
	if _, err := fmt.Sscan(line, &word, &number, &at); err != nil {
		a.run.find("application", "%q: %v", line, err)
		return
	}
	at -= a.origin
	a.mu.Lock()
	defer a.mu.Unlock()
	if word == "event" && number == expired {
		a.Expiries = append(a.Expiries, at)
	} else if s, known := a.Work[number]; word == "works" && known {
		a.Work[number] = span{s.From, at}
	} else if word == "works" {
		a.Work[number] = span{at, at}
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

// write sends a write to a random replica. Returns its revision; 0: it was not acknowledged.
func (a *applications) write(rng *rand.Rand, what *request) uint64 {
	l := &link{address: a.run.lab.httpAddress(1 + rng.Intn(a.Replicas)), timeout: beatTimeout}
	defer l.close()
	a.mu.Lock()
	a.Writes++
	a.mu.Unlock()
	answer, err := l.do(what)
	if err != nil || answer.status/100 != 2 {
		return 0
	}
	revision, _ := strconv.ParseUint(answer.header.Get("Callsign-Revision"), 10, 64)
	return revision
}

// tick makes the changes that the watchers have to see.
func (a *applications) tick(ctx context.Context) {
	rng := rand.New(rand.NewSource(a.run.o.seed))
	for i := 1; wait(ctx, tickEvery); i++ {
		put := &request{method: "POST", target: "/api/registry?env_id=" + appEnv,
			body: []byte(fmt.Sprintf(`{"name":"tick","node_id":1,"process_id":%d}`, i))}
		if revision := a.write(rng, put); revision != 0 {
			a.Ticks = append(a.Ticks, stamp{revision, a.run.history.now()})
		}
	}
}

// operate removes the name of the last leader.
func (a *applications) operate(ctx context.Context) {
	rng := rand.New(rand.NewSource(a.run.o.seed + 1))
	for wait(ctx, time.Duration(rng.Int63n(int64(removalsWithin)))) {
		last := uint64(0)
		a.mu.Lock()
		for token := range a.Work {
			if token > last {
				last = token
			}
		}
		a.mu.Unlock()
		if _, tried := a.Removals[last]; tried || last == 0 {
			continue
		}
		a.Removals[last] = forever
		remove := &request{method: "DELETE", target: "/api/registry/" + appName + "?env_id=" + appEnv,
			headers: [][2]string{{"If-Match", `"` + decimal(last) + `"`}}}
		if a.write(rng, remove) != 0 {
			a.Removals[last] = a.run.history.now()
		}
	}
}
