package main

import (
	"fmt"
	"strings"
)

// The operator moves, pauses and resumes names.

// A pause can outlast the lease of its holder, and an election.
const namePauseMax = 2 * leadTTL

// namePause is a period in which a name was definitely paused.
type namePause struct {
	Name     string `json:"name"`
	Revision uint64 `json:"revision"` // a higher token was granted after the pause began
	Until    int64  `json:"until"`    // when the first request that may end it was sent, or forever
}

func (o *operator) steeringRequest(verb, name, members string, headers [][2]string) *request {
	body := fmt.Sprintf(`{"env_id":%s,"name":%q%s}`, o.env(), name, members)
	return &request{"POST", "/api/singletons/" + verb, headers, []byte(body)}
}

// prepareSteering returns nil if the holder has no lock.
func (o *operator) prepareSteering(what action, t *target, headers [][2]string) *request {
	if strings.HasPrefix(t.kind, "lockless-") {
		return nil
	}
	if what == moveName {
		return o.steeringRequest("move", t.name, `,"token":`+decimal(t.entry.Revision), headers)
	}
	return o.steeringRequest("pause", t.name, `,"reason":"chaos"`, headers)
}

func (o *operator) notePause(d *deed) {
	o.resumeAt[d.Name] = d.Sent + int64(o.upTo(namePauseMax))
	if d.Done != forever && !o.mayResumeLate {
		o.Pauses = append(o.Pauses, &namePause{d.Name, d.Revision, forever})
	}
}

// endPauses takes a resume, or the removal of the environment.
func (o *operator) endPauses(d *deed) {
	if d.Done == forever {
		o.mayResumeLate = true
	}
	for _, p := range o.Pauses {
		isConcerned := p.Name == d.Name || d.Action == removeEnvironment
		if isConcerned && p.Until == forever {
			p.Until = d.Sent
		}
	}
}

// resumeNames asks the cluster which names are paused, because a restore brings old pauses back.
func (o *operator) resumeNames() {
	var paused struct{ Singletons []struct{ Name string } }
	o.read("/api/singletons?paused=true&consistency=stale&env_id="+o.env(), &paused)
	for _, item := range paused.Singletons {
		if o.run.history.now() >= o.resumeAt[item.Name] {
			o.resume(item.Name)
		}
	}
}

func (o *operator) resume(name string) {
	d := &deed{Action: resumeName, Name: name, Sent: o.run.history.now(), Done: forever}
	if o.carryOut(d, o.steeringRequest("resume", name, "", [][2]string{o.nextKey()})) {
		o.record(d)
		o.endPauses(d)
	}
}

// isStuck tells whether no turn has begun since the faults, and since the last move or pause of the
// name. To be called with mu held.
func (a *applications) isStuck(name string) bool {
	since := a.healed
	for _, d := range a.Deeds {
		if d.Name == name && d.keepsEntry() && d.Sent > since {
			since = d.Sent
		}
	}
	for _, t := range a.Turns {
		if t.Name == name && t.From > since {
			return false
		}
	}
	return true
}
