package main

import (
	"context"
	"fmt"
	"path/filepath"
	"reflect"
	"strings"
	"sync/atomic"
	"time"
)

// The cluster's records of holders, and what these holders say about themselves. judge_records.go
// compares them.

// The lockNames have too few turns for each kind of holder, and nearly all turns of steeredName end
// by a move. So one more name has short turns, of which only some are moved.
const (
	reportedName = "reported"
	movesWithin  = 2 * time.Second
	moverKeyBase = 2 << 32

	// A record has 20 holders, and a turn takes at least 20 ms.
	readEvery = 200 * time.Millisecond

	checkedKind = "checked-run"

	// Of `callsign run`.
	exitUnhealthy = 8
	exitPlanned   = 9 // as in candidate/main.go
)

// conduct is how a holder has ended its work. It is empty if the holder was killed.
type conduct string

const (
	succeeds conduct = "succeeds"
	fails    conduct = "fails"
	stops    conduct = "stops"   // its client has told it to
	cancels  conduct = "cancels" // it has cancelled its own context
	hangs    conduct = "hangs"   // no health check passes from now on
	idles    conduct = "idles"   // it never works, and no health check passes
)

// account is what a holder has printed about one token.
type account struct {
	Kind    string  `json:"kind"`
	Conduct conduct `json:"conduct"`
	Began   int64   `json:"began"` // its first step of work, or forever
	// By this time its client must have known that the work was over, or forever.
	Over int64 `json:"over"`

	process *process
}

// row is a holder in the response of /api/history.
type row struct {
	Token     uint64    `json:"token"`
	Node      uint64    `json:"node_id"`
	Start     time.Time `json:"start"`
	End       time.Time `json:"end"`
	LastAlive time.Time `json:"last_alive"`
	GapMs     *int64    `json:"gap_ms"`
	Cause     string    `json:"cause"`
	Outcome   string    `json:"outcome"`
	Reason    string    `json:"reason"`
	Bad       bool      `json:"bad"`
	Count     int       `json:"count"`
}

// reading is the record of a name at one time. Each is judged, because rows change: they fold, get
// late reports, and return with a restore.
type reading struct {
	Name    string `json:"name"`
	At      int64  `json:"at"`
	Holders []row  `json:"holders"`
}

type records struct {
	Accounts map[string]*account `json:"accounts"` // by accountKey
	Readings []reading           `json:"readings"`
	Epoch    int64               `json:"epoch"` // the time of day at which the history began
	Drift    int64               `json:"drift"` // how far the time of day has strayed since then
}

func accountKey(name string, token uint64) string { return name + " " + decimal(token) }

func (a *applications) hasReportedName() bool { return a.hasSteeredName() }

// reporters returns the candidates for reportedName.
func (a *applications) reporters() []*candidate {
	path := func(name string) string { return filepath.Join(a.run.o.candidates, name) }
	var all []*candidate
	add := func(kind string, words func() []string) {
		all = append(all, &candidate{kind: kind, words: words, rest: restMax})
	}
	addClient := func(kind string, words ...string) {
		endpoints := "CALLSIGN_ENDPOINTS=" + strings.Join(a.endpoints(len(all)), ",")
		add(kind, fixed(append([]string{"env", endpoints}, words...)...))
	}
	addClient("go-lead", path("go"), "lead", reportedName)
	addClient("python-lead", path("python"), "lead", reportedName)
	addClient("erlang-singleton", path("erlang"))
	add("c-reporter", fixed(append([]string{path("c")}, a.endpoints(0)...)...))
	run := a.runWords(a.built("callsign"), reportedName, 1)
	add("run", fixed(append(run, path("go"), "work", reportedName)...))
	checked := a.checkedWords(path("go"))
	for i := 0; i < candidatesOfKind; i++ {
		add(checkedKind, checked)
	}
	if a.hasLunatic() {
		all = append(all, a.lunaticCandidate(lunaticReporter, "report.wasm"))
	}
	return all
}

// checkedWords returns command lines that go through the modes of candidate/checked.go.
func (a *applications) checkedWords(program string) func() []string {
	modes := []string{"hang", "idle", "serve"}
	var starts atomic.Int32
	return func() []string {
		n := int(starts.Add(1))
		file := filepath.Join(a.run.o.dir, fmt.Sprint("healthy-", n))
		words := a.runWords(a.built("callsign"), reportedName, n,
			"--health-cmd", fmt.Sprintf("test -e %q", file), "--health-interval", "0.1",
			"--health-retries", "2", "--health-start-period", "0.3")
		return append(words, program, modes[n%len(modes)], reportedName, file)
	}
}

// moveReporters ends with the faults.
func (a *applications) moveReporters(ctx context.Context) {
	o := a.newOperator()
	o.serial = moverKeyBase
	for wait(ctx, o.upTo(movesWithin)) && !o.isHealed() {
		t := &target{name: reportedName}
		if o.read(o.path(t), &t.entry) == 200 {
			o.askToStop(moveName, t)
		}
	}
}

// collect reads the record of a name until the context ends.
func (a *applications) collect(ctx context.Context, name string) {
	o := a.newOperator()
	var last []row
	for wait(ctx, readEvery) {
		var r reading
		status := o.read("/api/history?limit=20&env_id="+a.env()+"&name="+name, &r)
		if status != 200 || reflect.DeepEqual(r.Holders, last) {
			continue
		}
		last = r.Holders
		r.At = monotonic() - a.origin
		drift := time.Duration(measureDayAtBoot() - dayAtBoot).Abs()
		a.mu.Lock()
		a.Readings = append(a.Readings, r)
		a.Drift = later(a.Drift, int64(drift))
		a.mu.Unlock()
	}
}

// noteEvent takes a line of a candidate, whose time is t.To. To be called with mu held.
func (r *records) noteEvent(event string, t *turn) {
	key := accountKey(t.Name, t.Token)
	if r.Accounts[key] == nil {
		r.Accounts[key] = &account{Kind: t.Kind, Began: forever, Over: forever, process: t.process}
	}
	holder := r.Accounts[key]
	switch event {
	case "works":
		holder.Began = earlier(holder.Began, t.To)
	case "left":
		holder.Over = t.To
	case string(hangs):
		holder.Conduct, holder.Over = hangs, t.To
	default:
		holder.Conduct = conduct(event)
	}
}

func (a *applications) noteExit(p *process) {
	now := monotonic() - a.origin
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, holder := range a.Accounts {
		if holder.process == p {
			holder.Over = earlier(holder.Over, now)
		}
	}
}

func earlier(a, b int64) int64 {
	if a < b {
		return a
	}
	return b
}

func later(a, b int64) int64 {
	if a > b {
		return a
	}
	return b
}
