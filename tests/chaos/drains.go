package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/url"
	"time"
)

// One more operator drains and undrains hosts at random. Their candidates compete for a name of
// their own, so that no other judge lacks turns. judge_drains.go looks for starts on drained hosts,
// and for drains that together cost the majority.

const (
	drainedName     = "drained" // as in candidate/main.go
	drainsWithin    = 800 * time.Millisecond
	drainerKeyFirst = 3 << 32
	drainTTL        = 24 * time.Hour
	drainTimeout    = serverTimeoutMs * time.Millisecond // the leader may wait half of it for a voter
	forcedOneIn     = 4                                  // so that several hosts are also drained at the same time
)

var drainedHosts = []string{"host-a", "host-b", "host-c"}

// hostOfReplica puts two of five replicas on each of the first two hosts.
func hostOfReplica(id int) string { return drainedHosts[(id-1)%len(drainedHosts)] }

// drain has a reason of its own, so that no late request for another one affects it.
type drain struct {
	Host     string `json:"host"`
	Reason   string `json:"reason"`
	Revision uint64 `json:"revision"` // of the acknowledgement
	Forced   bool   `json:"forced"`
	// From the acknowledgement until the first request to end it.
	span
	// That request has found it, so no leader with a wrong clock had let it expire.
	Lasted    bool   `json:"lasted"`
	Elections uint64 `json:"elections"` // by how much the highest term seen has grown meanwhile
}

type drainer struct {
	*operator
	open     map[string]*drain // by host
	termThen map[string]uint64 // by host
	term     uint64
}

func (a *applications) hasDrains() bool { return a.hasSteeredName() }

// drainedCandidates are a standby of each release, a leader of a library, and a cron job.
func (a *applications) drainedCandidates(path func(string) string) []*candidate {
	run := func(callsign string, first int, options ...string) func() []string {
		words := a.runWords(callsign, drainedName, first, options...)
		return fixed(append(words, path("go"), "work", drainedName)...)
	}
	own, rest := a.built("callsign"), restMax/2
	return []*candidate{
		{kind: "run", host: drainedHosts[0], words: run(own, 0), rest: rest},
		{kind: "released-run", host: drainedHosts[1], words: run(path("released-callsign"), 1), rest: rest},
		{kind: "go-lead", host: drainedHosts[2], words: a.loopWords(path("go"), 2, "lead", drainedName)},
		{kind: "run", host: drainedHosts[2], words: run(own, 2, "--wait", "0", "--skip-status", "0"),
			rest: restMax},
	}
}

// drainHosts ends all drains after the faults, unless the judge still needs one.
func (a *applications) drainHosts(ctx context.Context) {
	d := &drainer{operator: a.newOperator(), open: map[string]*drain{}, termThen: map[string]uint64{}}
	d.serial = drainerKeyFirst
	for wait(ctx, d.upTo(drainsWithin)) {
		d.readTerm()
		host := drainedHosts[d.rng.Intn(len(drainedHosts))]
		if d.open[host] != nil {
			d.end(d.open[host])
		} else if !d.isHealed() || d.lacksDrains() {
			d.begin(host)
		}
		d.endLeftovers()
	}
}

func (d *drainer) lacksDrains() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.judgeDrains(&verdict{}).withStarts == 0 || d.DrainsRefused == 0
}

func (d *drainer) readTerm() {
	var cluster struct{ Term uint64 }
	if d.read("/api/cluster", &cluster); cluster.Term > d.term {
		d.term = cluster.Term
	}
}

// change returns nil unless the request was acknowledged.
func (d *drainer) change(method, target string, body []byte) *answer {
	change := &request{method, target, [][2]string{d.nextKey()}, body}
	for i := 0; i < actionTries; i++ {
		response, err := d.send(d.rng, change, drainTimeout)
		if err == nil && response.status == 200 {
			return response
		}
		if err == nil && response.status == 409 {
			d.noteRefusal(response)
			return nil
		}
		if err == nil && response.status == 400 {
			d.run.find("answer", "%s %s: %s", method, target, response.body)
		}
	}
	return nil
}

func (d *drainer) noteRefusal(response *answer) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if bytes.Contains(response.body, []byte("drained already")) {
		d.DrainsRefused++
	}
}

func (d *drainer) begin(host string) {
	reason := "chaos-" + decimal(d.serial)
	forced := d.rng.Intn(forcedOneIn) == 0
	body := fmt.Sprintf(`{"host":%q,"reason":%q,"ttl_ms":%d,"force":%t}`, host, reason,
		drainTTL.Milliseconds(), forced)
	response := d.change("POST", "/api/drains", []byte(body))
	if response == nil {
		return
	}
	d.open[host] = &drain{Host: host, Reason: reason, Revision: response.revision(), Forced: forced,
		span: span{d.run.history.now(), forever}}
	d.readTerm()
	d.termThen[host] = d.term
}

// undrain returns whether the drain definitely existed.
func (d *drainer) undrain(host, reason string) bool {
	query := url.Values{"host": {host}, "reason": {reason}}
	response := d.change("DELETE", "/api/drains?"+query.Encode(), nil)
	var result struct{ Ended bool }
	return response != nil && json.Unmarshal(response.body, &result) == nil && result.Ended
}

func (d *drainer) end(open *drain) {
	delete(d.open, open.Host)
	open.To, open.Elections = d.run.history.now(), d.term-d.termThen[open.Host]
	open.Lasted = d.undrain(open.Host, open.Reason)
	d.run.note("operator: %v", open)
	d.mu.Lock()
	defer d.mu.Unlock()
	d.Drains = append(d.Drains, open)
}

// endLeftovers ends the drains whose beginning or end was not acknowledged.
func (d *drainer) endLeftovers() {
	var listed struct {
		Drains []struct{ Host, Reason string }
	}
	d.read("/api/drains?consistency=stale", &listed)
	for _, item := range listed.Drains {
		if open := d.open[item.Host]; open == nil || open.Reason != item.Reason {
			d.undrain(item.Host, item.Reason)
		}
	}
}

func (d *drain) String() string {
	return fmt.Sprintf("the drain of %s from revision %d (%.3f-%.3f s)", d.Host, d.Revision,
		float64(d.From)/1e9, float64(d.To)/1e9)
}
