package main

import (
	"context"
	"fmt"
	"math/rand"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// With --gateways, clients use Consul's keys through three gateways, of which the first can be of
// the last release. The gateways have their own plan of faults, in addition to that of the replicas.

const (
	gatewayCount = 3
	gatewayPort  = 8501 // of the first one
)

var gatewayFaults = []*fault{
	{"gateway-kill", "gateway", 1, 50 * time.Millisecond, time.Second, always,
		strikeGateway((*gateway).kill, (*gateway).start)},
	{"gateway-pause", "gateway", 1, 100 * time.Millisecond, 3 * time.Second, always,
		strikeGateway((*gateway).pause, (*gateway).resume)},
}

// gateway is one `callsign gateway` with its processes, one after the other.
type gateway struct {
	run     *run
	name    string
	program string
	address string
	busy    atomic.Bool // a fault has reserved it, and owns cmd
	cmd     *exec.Cmd   // nil: it does not run
}

func (r *run) newGateway(i int) *gateway {
	host := r.lab.hosts[1]
	if r.lab.netns {
		host = "127.0.0.1"
	}
	g := &gateway{run: r, name: fmt.Sprintf("gateway-%d", i+1),
		program: filepath.Join(r.o.applications, "callsign"),
		address: fmt.Sprintf("%s:%d", host, gatewayPort+i)}
	if i == 0 && r.o.releasedGateway != "" {
		g.program = r.o.releasedGateway
	}
	return g
}

func (g *gateway) logPath() string { return filepath.Join(g.run.o.dir, g.name+".log") }

func (g *gateway) start() {
	log, err := os.OpenFile(g.logPath(), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		g.run.find("harness", "%v", err)
		return
	}
	defer log.Close()
	var endpoints []string
	for _, i := range rand.Perm(g.run.o.replicas) {
		endpoints = append(endpoints, "http://"+g.run.lab.httpAddress(i+1))
	}
	cmd := exec.Command(g.program, "gateway", "--listen", g.address, "--node-name", g.name,
		"--endpoint", strings.Join(endpoints, ","))
	cmd.Dir, cmd.Stdout, cmd.Stderr = g.run.o.dir, log, log
	cmd.Env = append(os.Environ(), "CACHE_DIRECTORY="+filepath.Join(g.run.o.dir, "cache"))
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	if err := startOnOwnThread(cmd); err != nil {
		g.run.find("harness", "starting %s: %v", g.name, err)
		return
	}
	g.cmd = cmd
}

// kill reports a process that had already exited.
func (g *gateway) kill() {
	if g.cmd == nil {
		return
	}
	g.cmd.Process.Kill()
	g.cmd.Wait()
	state := g.cmd.ProcessState
	if state.Sys().(syscall.WaitStatus).Signal() != syscall.SIGKILL {
		g.run.find("death", "%s ended by itself: %v; see %s", g.name, state, g.logPath())
	}
	g.cmd = nil
}

func (g *gateway) pause()  { g.cmd.Process.Signal(syscall.SIGSTOP) }
func (g *gateway) resume() { g.cmd.Process.Signal(syscall.SIGCONT) }

func strikeGateway(begin, end func(*gateway)) striker {
	return func(n *nemesis, rng *rand.Rand) (string, func(), error) {
		for _, i := range rng.Perm(gatewayCount) {
			g := n.run.gateways[i]
			if g.busy.Swap(true) || g.cmd == nil {
				continue
			}
			begin(g)
			return g.name, func() {
				end(g)
				g.busy.Store(false)
			}, nil
		}
		return "", nil, errNotNow
	}
}

// strikeWithGateways is strikeAndHeal with concurrent faults of the gateways.
func (r *run) strikeWithGateways(ctx context.Context, kinds []*fault) {
	striking, stop := context.WithTimeout(ctx, r.length)
	defer stop()
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		if len(kinds) > 0 {
			r.gatewayNemesis.carryOut(striking, plan(-r.o.seed, r.length, gatewayFaults))
		}
	}()
	r.strikeAndHeal(ctx, kinds)
	<-ended
	r.judgeFaultCount(r.gatewayNemesis, kinds)
}

func (r *run) gatewayPhases(ctx context.Context, kinds []*fault) error {
	r.gatewayNemesis = newNemesis(r)
	for i := 0; i < gatewayCount; i++ {
		g := r.newGateway(i)
		r.gateways = append(r.gateways, g)
		g.start()
		defer g.kill()
	}
	load, err := r.newKeyLoad(ctx)
	if err != nil {
		return err
	}

	working, rest := context.WithCancel(ctx)
	var busy sync.WaitGroup
	for i := 0; i < keyClients; i++ {
		c := load.newClient(i)
		busy.Add(1)
		go func() {
			defer busy.Done()
			c.work(working)
		}()
	}
	busy.Add(1)
	go func() {
		defer busy.Done()
		for round := 0; wait(working, racePause); round++ {
			load.publish(round)
		}
	}()
	r.strikeWithGateways(ctx, kinds)
	if r.plant == noPlant {
		load.awaitCoverage(ctx)
	}
	rest()
	busy.Wait()
	load.readFolders(ctx)
	r.end.KeyCalls = load.calls

	for _, g := range r.gateways {
		g.kill()
	}
	r.end.Revision, err = r.watcher.awaitEqual(ctx, equalMax)
	if err != nil && ctx.Err() == nil {
		r.find("liveness", "%v", err)
	}
	return ctx.Err()
}

func (r *run) summaryOfGateways() string {
	outcomes, successes := map[string]int{}, map[string]int{}
	for _, c := range r.end.KeyCalls {
		outcomes[string(c.Outcome)]++
		for _, feature := range c.features() {
			successes[feature]++
		}
	}
	return fmt.Sprintf(" gateway_faults=%d%s ops=%d%s successes%s", r.gatewayNemesis.count(),
		listCounts(r.gatewayNemesis.struck), len(r.end.KeyCalls), listCounts(outcomes),
		listCounts(successes))
}
