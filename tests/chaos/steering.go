package main

import (
	"context"
	"fmt"
	"strings"
	"time"
)

// The operator moves, pauses and resumes names.

// A pause can outlast the lease of its holder, and an election.
const namePauseMax = 2 * leadTTL

// The lockNames wait for an expiry most of the time, and so have few holders to move. Therefore a
// second operator does nothing but move and pause a name of its own. The faults of the cluster,
// restores and removals of the environment hit that name too.
const (
	steeredName     = "steered"
	steeringWithin  = 60 * time.Millisecond
	steeredPauseMax = 300 * time.Millisecond
	steererKeyFirst = 1 << 32
)

func (a *applications) hasSteeredName() bool { return a.run.o.locks && !a.run.o.selfTest }

func (a *applications) newSteerer() *operator {
	o := a.newOperator()
	o.isSteerer = true
	o.serial = steererKeyFirst
	return o
}

func (o *operator) isInChargeOf(name string) bool {
	hasOwnOperator := name == reportedName || name == drainedName || strings.HasPrefix(name, scriptPrefix)
	return !hasOwnOperator && o.isSteerer == (name == steeredName)
}

// steer moves most holders, and pauses some, also while they move. After the faults, it only resumes.
func (o *operator) steer(ctx context.Context) {
	var stoppedToken uint64
	for wait(ctx, o.upTo(steeringWithin)) {
		o.resumeNames()
		t := &target{name: steeredName}
		if o.isHealed() || o.read(o.path(t), &t.entry) != 200 || t.entry.Revision == stoppedToken {
			continue
		}
		if o.rng.Intn(4) != 0 && o.askToStop(moveName, t) {
			stoppedToken = t.entry.Revision
		}
		if o.rng.Intn(2) == 0 && o.askToStop(pauseName, t) {
			stoppedToken = t.entry.Revision
			o.planResume(t.name, steeredPauseMax)
		}
	}
}

func (a *applications) isHealed() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.healed != forever
}

// askToStop returns false if the move or pause definitely had no effect.
func (o *operator) askToStop(what action, t *target) bool {
	d := o.newDeed(what, t)
	if !o.carryOut(d, o.prepare(what, t)) {
		return false
	}
	o.record(d)
	return true
}

func (o *operator) steeringRequest(verb, name, members string, headers [][2]string) *request {
	body := fmt.Sprintf(`{"env_id":%s,"name":%q%s}`, o.env(), name, members)
	return &request{"POST", "/api/singletons/" + verb, headers, []byte(body)}
}

func (o *operator) prepareSteering(what action, t *target, headers [][2]string) *request {
	if what == moveName {
		return o.steeringRequest("move", t.name, `,"token":`+decimal(t.entry.Revision), headers)
	}
	return o.steeringRequest("pause", t.name, `,"reason":"chaos"`, headers)
}

func (o *operator) planResume(name string, within time.Duration) {
	o.resumeAt[name] = o.run.history.now() + int64(o.upTo(within))
}

// resumeNames asks the cluster which names are paused, because a restore brings old pauses back.
func (o *operator) resumeNames() {
	var paused struct{ Singletons []struct{ Name string } }
	o.read("/api/singletons?paused=true&consistency=stale&env_id="+o.env(), &paused)
	for _, item := range paused.Singletons {
		if o.isInChargeOf(item.Name) && o.run.history.now() >= o.resumeAt[item.Name] {
			o.resume(item.Name)
		}
	}
}

func (o *operator) resume(name string) {
	d := &deed{Action: resumeName, Name: name, Sent: o.run.history.now(), Done: forever}
	if o.carryOut(d, o.steeringRequest("resume", name, "", [][2]string{o.nextKey()})) {
		o.record(d)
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
