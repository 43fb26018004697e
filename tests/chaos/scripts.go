package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"
)

// A script starts a holder and a standby, and runs `callsign move`, `pause` and `resume`. Each has
// its own name and hosts, so that no late request of another one hits it. judge_scripts.go compares
// the statuses with the work.

const (
	scriptPrefix  = "script-"
	scriptsWithin = 8 * time.Second // for each kind of standby
	setUpMax      = 2 * leadTTL
	firstStepMax  = 30 * time.Second
	pausedFor     = 400 * time.Millisecond

	exitRefused = 3
	noStatus    = -1
)

type standby struct {
	Kind     string `json:"kind"`
	Checked  bool   `json:"checked,omitempty"`
	Released bool   `json:"released,omitempty"`
	Broken   bool   `json:"broken,omitempty"` // its command never works
	// These two last from before the move until `pause` has returned.
	Frozen bool `json:"frozen,omitempty"`
	CutOff bool `json:"cut_off,omitempty"`
}

var standbys = []standby{
	{Kind: "healthy"},
	{Kind: "released", Released: true},
	{Kind: "frozen", Frozen: true},
	{Kind: "cut-off", CutOff: true},
	{Kind: "checked", Checked: true},
	{Kind: "checked-broken", Checked: true, Broken: true},
	{Kind: "checked-frozen", Checked: true, Frozen: true},
	{Kind: "checked-cut-off", Checked: true, CutOff: true},
}

func (s standby) isSilent() bool { return s.Frozen || s.CutOff }
func (s standby) canWork() bool  { return !s.isSilent() && !s.Broken }

// needsCalm tells whether a heartbeat that a fault has delayed would pass for a sign of life.
func (s standby) needsCalm() bool { return s.isSilent() && !s.Checked }

// invocation is one run of the command.
type invocation struct {
	Status int    `json:"status"`
	Output string `json:"output"`
	span
}

// workStep is a line in a holder's log of work.
type workStep struct {
	Host  string `json:"host"`
	Token uint64 `json:"token"`
	At    int64  `json:"at"`
}

type script struct {
	Name    string     `json:"name"`
	Standby standby    `json:"standby"`
	Drains  bool       `json:"drains"` // the move has --from
	Move    invocation `json:"move"`
	Pause   invocation `json:"pause"`
	Resume  invocation `json:"resume"`
	Steps   []workStep `json:"steps"`
	Tenures []*tenure  `json:"tenures"`
	Probes  []probe    `json:"probes"`
	Scrapes []scrape   `json:"scrapes"`
	// The successor lost the name, or the run ended, while the script waited for its first step.
	Interrupted bool `json:"interrupted"`
}

func (s *script) holderHost() string { return s.Name + "-a" }

func (s *script) standbyHost() string { return s.Name + "-b" }

// successor returns what `move` has printed. The token is 0 if it names none.
func (s *script) successor() (host string, token uint64) {
	var moved struct {
		To    string
		Token uint64
	}
	if json.Unmarshal([]byte(s.Move.Output), &moved) != nil {
		return "", 0
	}
	return moved.To, moved.Token
}

// performance is a script in progress. The operator's mu protects its logs and samples.
type performance struct {
	*script
	o        *operator
	log      *os.File
	network  relay // of the standby
	programs sync.WaitGroup
}

func (a *applications) hasScripts() bool { return a.hasSteeredName() }

// runScripts continues after the faults only while the judge needs more of this kind.
func (a *applications) runScripts(ctx context.Context, index int) {
	o, kind := a.newOperator(), standbys[index]
	o.rng.Seed(a.run.o.seed*int64(len(standbys)) + int64(index))
	for n := o.rng.Intn(2); ; n++ {
		rest := o.upTo(scriptsWithin)
		if kind.needsCalm() {
			rest = a.run.length + healMax
		}
		awaitTrue(ctx, rest, a.isHealed)
		if a.hasEnoughScripts(kind) || ctx.Err() != nil {
			return
		}
		none := invocation{Status: noStatus, span: span{forever, forever}}
		s := &script{Name: fmt.Sprint(scriptPrefix, kind.Kind, "-", n), Standby: kind,
			Drains: n%2 == 0, Move: none, Pause: none, Resume: none}
		if err := (&performance{script: s, o: o}).perform(ctx); err != nil && ctx.Err() == nil {
			a.run.find("harness", "%s: %v", s.Name, err)
			return
		}
		a.mu.Lock()
		a.Scripts = append(a.Scripts, s)
		a.mu.Unlock()
	}
}

// hasEnoughScripts uses that a checked standby which works goes through all stages.
func (a *applications) hasEnoughScripts(kind standby) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	missing := a.judgeScripts(&verdict{}).missingWith(kind)
	if kind.Checked && kind.canWork() {
		missing = append(missing, a.judgeConditions(&verdict{}).missing()...)
	}
	return a.healed != forever && len(missing) == 0
}

func awaitTrue(ctx context.Context, limit time.Duration, isTrue func() bool) bool {
	for end := time.Now().Add(limit); !isTrue(); {
		if time.Now().After(end) || !wait(ctx, appPause) {
			return false
		}
	}
	return true
}

// perform returns when the logs of work are complete. It gives up if faults prevent the set-up.
func (p *performance) perform(ctx context.Context) (err error) {
	if p.log, err = os.OpenFile(p.file(".log"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644); err != nil {
		return err
	}
	defer p.log.Close()
	defer p.programs.Wait()
	ctx, stop := context.WithCancel(ctx)
	defer stop()

	p.inBackground(func() { p.keepScraping(ctx) })
	_, err = p.start(ctx, p.holderHost(), standby{}, p.endpoints())
	if err != nil || !p.awaitWork(ctx, setUpMax) {
		return err
	}
	endpoints := p.endpoints()
	for i := 0; p.Standby.CutOff && i < len(endpoints); i++ {
		address := strings.TrimPrefix(endpoints[i], "http://")
		if endpoints[i], err = p.network.listen(ctx, address); err != nil {
			return err
		}
	}
	waiting, err := p.start(ctx, p.standbyHost(), p.Standby, endpoints)
	if err == nil && awaitTrue(ctx, setUpMax, p.hasStandby) {
		p.runCommands(ctx, waiting)
	}
	return err
}

func (p *performance) runCommands(ctx context.Context, waiting *os.Process) {
	p.probeHealth(ctx, p.endpoints())
	p.network.isCut.Store(p.Standby.CutOff)
	if p.Standby.Frozen {
		waiting.Signal(syscall.SIGSTOP)
	}
	if p.Standby.needsCalm() && !p.isCalm() {
		return
	}
	if p.Drains {
		p.Move = p.invoke(ctx, "move", "--from", p.holderHost())
	} else {
		p.Move = p.invoke(ctx, "move", p.Name)
	}
	if p.Move.Status == 0 {
		p.awaitSuccessor(ctx)
		p.probeHealth(ctx, p.endpoints())
		p.scrapeMetrics(1 + p.o.rng.Intn(p.o.Replicas))
	}
	p.Pause = p.invoke(ctx, "pause", p.Name)

	// The standby now finds its old grant.
	p.network.isCut.Store(false)
	waiting.Signal(syscall.SIGCONT)
	wait(ctx, pausedFor)
	p.Resume = p.invoke(ctx, "resume", p.Name)
	if p.Standby.canWork() {
		p.awaitWork(ctx, leadTTL)
	}
}

func (p *performance) inBackground(job func()) {
	p.programs.Add(1)
	go func() {
		defer p.programs.Done()
		job()
	}()
}

func (p *performance) file(suffix string) string { return filepath.Join(p.o.run.o.dir, p.Name+suffix) }

func (p *performance) endpoints() []string { return p.o.endpoints(p.o.rng.Intn(p.o.Replicas)) }

func (p *performance) command(ctx context.Context, endpoints, words []string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, words[0], words[1:]...)
	cmd.Stderr, cmd.SysProcAttr = p.log, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	cmd.Env = append(os.Environ(), "CALLSIGN_FIXED_ENDPOINTS=1",
		"CALLSIGN_ENDPOINTS="+strings.Join(endpoints, ","))
	return cmd
}

func (p *performance) invoke(ctx context.Context, args ...string) invocation {
	done := p.execute(ctx, p.endpoints(), args...)
	p.o.run.note("callsign %s: status %d: %s", strings.Join(args, " "), done.Status, done.Output)
	return done
}

func (p *performance) execute(ctx context.Context, endpoints []string, args ...string) invocation {
	words := append([]string{p.o.built("callsign")}, args...)
	cmd := p.command(ctx, endpoints, append(words, "--env", p.o.env(), "--json"))
	var output bytes.Buffer
	cmd.Stdout = &output
	from := p.now()
	if startOnOwnThread(cmd) == nil {
		cmd.Wait()
	}
	return invocation{cmd.ProcessState.ExitCode(), strings.TrimSpace(output.String()),
		span{from, p.now()}}
}

func (p *performance) serviceWords(kind standby) []string {
	callsign, mode, healthy := p.o.built("callsign"), "service", p.file(".healthy-")
	if kind.Released {
		callsign = filepath.Join(p.o.run.o.candidates, "released-callsign")
	}
	words := []string{callsign, "run", p.Name, "--env", p.o.env(), "--ttl", leadTTL.String(),
		"--restart"}
	startPeriod := firstStepMax.String()
	if kind.Broken {
		mode, startPeriod = "stall", "0.6"
	}
	if kind.Checked {
		words = append(words, "--health-cmd", fmt.Sprintf("test -e %q$CALLSIGN_REVISION", healthy),
			"--health-interval", "0.2", "--health-start-period", startPeriod)
	}
	stopLength := "200ms"
	if p.Standby.Checked && p.Standby.canWork() && p.o.isHealed() {
		// The judge needs a probe within a stop. On a busy machine, none fits into a short one.
		stopLength = healthMax.String()
		words = append(words, "--stop-timeout", (2 * healthMax).String())
	}
	program := filepath.Join(p.o.run.o.candidates, "go")
	return append(words, "--", program, mode, p.Name, healthy, stopLength)
}

// start runs the service on a host until the context ends.
func (p *performance) start(ctx context.Context, host string, kind standby,
	endpoints []string) (*os.Process, error) {
	cmd := p.command(ctx, endpoints, p.serviceWords(kind))
	cmd.Env = append(cmd.Env, "CALLSIGN_HOLDER_HOST="+host)
	out, err := cmd.StdoutPipe()
	if err == nil {
		cmd.Stderr = cmd.Stdout // keeps the order of both
		err = startOnOwnThread(cmd)
	}
	if err != nil {
		return nil, err
	}
	probed := p.endpoints()
	p.inBackground(func() {
		for lines := bufio.NewScanner(out); lines.Scan(); {
			if p.takeLine(host, lines.Text()) {
				p.inBackground(func() { p.probeHealth(ctx, probed) })
			}
		}
		cmd.Wait()
	})
	return cmd.Process, nil
}

// takeLine reads a line of `callsign run` or its command. It returns whether a start or a stop has
// begun.
func (p *performance) takeLine(host, line string) bool {
	var event string
	step := workStep{Host: host}
	_, err := fmt.Sscanf(line, "%s %d %d", &event, &step.Token, &step.At)
	step.At -= p.o.origin
	if err != nil {
		fmt.Fprintln(p.log, line)
	}
	p.o.mu.Lock()
	defer p.o.mu.Unlock()
	switch {
	case strings.Contains(line, stopNotice):
		p.noteStopNotice(host, p.now())
		return true
	case err != nil:
		return false
	case event == "works":
		p.Steps = append(p.Steps, step)
	}
	return p.noteLife(step)
}

func (p *performance) awaitWork(ctx context.Context, limit time.Duration) bool {
	since := p.now()
	return awaitTrue(ctx, limit, func() bool {
		p.o.mu.Lock()
		defer p.o.mu.Unlock()
		return p.stepWithin(since, forever) != nil
	})
}

// awaitSuccessor keeps the pause from stopping a successor before its first step.
func (p *performance) awaitSuccessor(ctx context.Context) {
	_, token := p.successor()
	isOver := token == 0 || awaitTrue(ctx, firstStepMax, func() bool {
		t := &target{name: p.Name}
		status := p.o.read(p.o.path(t), &t.entry)
		p.Interrupted = status == 404 || (status == 200 && t.entry.Revision != token)
		p.o.mu.Lock()
		defer p.o.mu.Unlock()
		return p.Interrupted || p.firstStep(token) != forever
	})
	if !isOver {
		p.Interrupted = ctx.Err() != nil
	}
}

func (p *performance) listPath() string {
	return "/api/singletons?env_id=" + p.o.env() + "&name=" + p.Name
}

func (p *performance) hasStandby() bool {
	var list struct {
		Singletons []struct {
			Standbys []struct {
				Host      string
				Connected bool
			}
		}
	}
	p.o.read(p.listPath(), &list)
	for _, item := range list.Singletons {
		for _, waiting := range item.Standbys {
			if waiting.Host != p.holderHost() && waiting.Connected {
				return true
			}
		}
	}
	return false
}

// isCalm asks each replica, so that none still has an unread request of the standby.
func (p *performance) isCalm() bool {
	for id := 1; id <= p.o.Replicas; id++ {
		l := &link{address: p.o.run.lab.httpAddress(id), timeout: clientTimeout}
		response, err := l.do(&request{method: "GET", target: p.listPath()})
		l.close()
		if err != nil || response.status != 200 {
			return false
		}
	}
	return p.o.isHealed() && p.hasStandby()
}
