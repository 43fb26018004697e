package main

import (
	"fmt"
	"math/rand"
	"path/filepath"
	"strings"
	"time"
)

const (
	candidatesOfKind = 2                       // in an ordinary run
	restMax          = 1500 * time.Millisecond // as in candidate/main.go
)

// gracePeriods say how long `callsign run` lets a command work after it has learned of a removal.
var gracePeriods = map[string]time.Duration{"run": leadTTL * 7 / 30, "slow-run": leadTTL * 3 / 2}

// lockNames are few enough for queues to form.
var lockNames = []string{appName, "lock/1", "lock/2"}

// candidate is a program that competes for names, and prints when it works.
type candidate struct {
	kind         string
	host         string // see service
	words        func() []string
	rest         time.Duration
	outageStatus int // see service
}

// turn is the work of one process with one fencing token.
type turn struct {
	Name  string `json:"name"`
	Token uint64 `json:"token"`
	Node  uint64 `json:"node,omitempty"` // only of a session, which has further turns
	Kind  string `json:"kind"`
	Host  string `json:"host,omitempty"` // only for drainedName
	span

	process *process
}

func (t *turn) String() string {
	return fmt.Sprintf("%s with token %d of %s (%.3f-%.3f s)", t.Kind, t.Token, t.Name,
		float64(t.From)/1e9, float64(t.To)/1e9)
}

// runWords returns the command line of `callsign run`, up to the command.
func (a *applications) runWords(callsign, name string, first int, options ...string) []string {
	words := []string{callsign, "run", name, "--env", a.env(), "--ttl", leadTTL.String(), "--endpoint",
		strings.Join(a.endpoints(first), ",")}
	// No turn lasts for the 30 s of a planned stop, so none would have to be killed.
	words = append(words, "--stop-timeout", gracePeriods["run"].String())
	words = append(words, options...)
	return append(words, "--")
}

// loopWords returns the command line of a candidate in Go, Python, Node.js or Java.
func (a *applications) loopWords(program string, first int, mode string, names ...string) func() []string {
	endpoints := "CALLSIGN_ENDPOINTS=" + strings.Join(a.endpoints(first), ",")
	return fixed(append([]string{"env", endpoints, program, mode}, names...)...)
}

// candidatesInC compete for appName, beside the other clients of an ordinary run.
func (a *applications) candidatesInC() []*candidate {
	lead := "lead"
	if a.run.plant.has(deafLeaders) {
		lead = "stubborn"
	}
	var all []*candidate
	own := a.built(ownProgram)
	for i := 0; i < candidatesOfKind; i++ {
		byCommand := append(a.runWords(a.built("callsign"), appName, i), own, "work")
		byLibrary := append([]string{own, lead}, a.endpoints(i+1)...)
		all = append(all, &candidate{kind: "run", words: fixed(byCommand...)},
			&candidate{kind: "c-lead", words: fixed(byLibrary...)})
	}
	return all
}

// allCandidates returns one of each kind. The self-test has none of a release, none in Node.js or
// Java, and no lunatic node.
func (a *applications) allCandidates() []*candidate {
	path := func(name string) string { return filepath.Join(a.run.o.candidates, name) }
	var all []*candidate
	add := func(kind string, words func() []string, rest time.Duration) {
		all = append(all, &candidate{kind: kind, words: words, rest: rest})
	}
	addLoopFor := func(program, mode string, names ...string) {
		add(program+"-"+mode, a.loopWords(path(program), len(all), mode, names...), 0)
	}
	addLoop := func(program, mode string) { addLoopFor(program, mode, lockNames...) }
	addRun := func(kind, callsign string, options ...string) {
		add(kind, func() []string {
			name := lockNames[rand.Intn(len(lockNames))]
			words := a.runWords(callsign, name, rand.Intn(a.Replicas), options...)
			return append(words, path("go"), "work", name)
		}, restMax)
	}
	// With "lead", these have only long turns, and only appName.
	addLibrary := func(kind, program, mode string) {
		words := []string{"env", "CHAOS_ENV_ID=" + a.env(), program, mode}
		add(kind, fixed(append(words, a.endpoints(len(all))...)...), 2*restMax)
	}
	addRun("run", a.built("callsign"))
	addLibrary("c-lead", a.built(ownProgram), "lead")
	addLibrary("c-lock", a.built(ownProgram), "lock")
	addLibrary("c-keeper", a.built(ownProgram), "told")
	addLibrary("c-keeper-fixed", a.built(ownProgram), "fixed")
	addLoop("go", "lead")
	addLoop("go", "lock")
	addLoop("go", "http")
	addLoop("python", "lead")
	addLoop("python", "lock")
	if !a.run.o.selfTest {
		addRun("slow-run", a.built("callsign"), "--stop-timeout", gracePeriods["slow-run"].String())
		addRun("released-run", path("released-callsign"))
		addLoop("released-go", "lock")
		addLoop("node", "lead")
		addLoop("java", "lead")
	}
	if a.hasSteeredName() {
		for _, program := range []string{"go", "released-go", "python"} {
			addLoopFor(program, "lock", steeredName)
		}
		for i := 0; i < candidatesOfKind; i++ {
			words := a.runWords(a.built("callsign"), steeredName, i, "--restart")
			add("run", fixed(append(words, path("go"), "work", steeredName)...), 0)
		}
	}
	if a.hasDrains() {
		all = append(all, a.drainedCandidates(path)...)
	}
	if a.hasLunatic() {
		all = append(all, a.lunaticCandidate(lunaticKind, "compete.wasm"))
	}
	return all
}

// takeWork reads "EVENT TOKEN TIME NAME NODE". `application lead` and `work` omit the last two.
func (a *applications) takeWork(c *candidate, from *process, line string) {
	isGuest := c.kind == lunaticKind || c.kind == lunaticReporter
	if isGuest && strings.HasPrefix(line, "node ") {
		return
	}
	t := &turn{Name: appName, Kind: c.kind, Host: c.host, process: from}
	var event string
	n, err := fmt.Sscanf(line, "%s %d %d %s %d", &event, &t.Token, &t.To, &t.Name, &t.Node)
	if n != 3 && err != nil {
		a.run.find("application", "%s: %q: %v", c.kind, line, err)
		return
	}
	if isGuest {
		t.To -= dayAtBoot
	}
	t.To -= a.origin
	t.From = t.To
	a.mu.Lock()
	defer a.mu.Unlock()
	a.noteEvent(event, t)
	if event != "works" {
		return
	}
	for i := len(a.Turns) - 1; i >= 0; i-- {
		if known := a.Turns[i]; known.process == from && known.Token == t.Token && known.Name == t.Name {
			known.To = t.To
			return
		}
	}
	a.Turns = append(a.Turns, t)
}
