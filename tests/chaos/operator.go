package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand"
	"syscall"
	"time"
)

// action is something that the operator does to a holder.
type action string

const (
	removeName        action = "remove"
	replaceName       action = "replace"
	removeEnvironment action = "remove-environment"
	restoreBackup     action = "restore"
	shortenLease      action = "shorten"
	beginIncarnation  action = "incarnation"
	revokeLease       action = "revoke"
	killHolder        action = "kill"
	pauseHolder       action = "pause"
	moveName          action = "move"
	pauseName         action = "pause-name"
	resumeName        action = "resume"
)

// lockActions are those of --locks, each as often as it is wanted.
var lockActions = []action{removeName, removeName, removeName, replaceName, replaceName,
	removeEnvironment, restoreBackup, shortenLease, shortenLease, beginIncarnation, revokeLease,
	revokeLease, killHolder, pauseHolder, moveName, moveName, pauseName}

const (
	removalsWithin = 4 * time.Second // in an ordinary run
	actionsWithin  = 250 * time.Millisecond
	actionTries    = 3

	longTurnMin = 300 * time.Millisecond // a turn that has lasted this long continues for 2 leases
	workingGap  = 200 * time.Millisecond // a holder that is silent for longer has stopped

	shortTTL = time.Second
	// A shortened lease expires during this pause, but the holder's time does not.
	briefPause = leadTTL/2 + 100*time.Millisecond

	replacementNodeFirst = 1000
)

// deed is an action that had an effect, or may have had one.
type deed struct {
	Action   action `json:"action"`
	Name     string `json:"name"` // with Token: the turn that it was aimed at
	Token    uint64 `json:"token"`
	Node     uint64 `json:"node"`
	Sent     int64  `json:"sent"`
	Done     int64  `json:"done"`     // when it was acknowledged, or forever
	Revision uint64 `json:"revision"` // of the acknowledgement
}

// lookup is a linearizable read of a name.
type lookup struct {
	Name     string `json:"name"`
	Revision uint64 `json:"revision"` // of the entry; 0: there is none
	span
}

// target is a holder that is working.
type target struct {
	name    string
	kind    string
	process *process
	entry   struct {
		Node     uint64 `json:"node_id"`
		Process  uint64 `json:"process_id"`
		Revision uint64 `json:"revision"`
	}
}

type operator struct {
	*applications
	rng       *rand.Rand
	deck      []action // those that come next
	backups   [][]byte
	resumeAt  map[string]int64 // by name
	isSteerer bool             // see steeredName
	serial    uint64           // for keys and node ids
}

func (a *applications) newOperator() *operator {
	return &operator{applications: a, rng: rand.New(rand.NewSource(a.run.o.seed + 1)),
		resumeAt: map[string]int64{}}
}

func (o *operator) upTo(max time.Duration) time.Duration {
	return time.Duration(o.rng.Int63n(int64(max)))
}

func (o *operator) operate(ctx context.Context) {
	within := removalsWithin
	if o.run.o.locks {
		within = actionsWithin
	}
	for wait(ctx, o.upTo(within)) {
		if o.run.o.locks && (len(o.backups) == 0 || o.rng.Intn(10) == 0) {
			o.saveBackup()
		}
		if len(o.resumeAt) > 0 {
			o.resumeNames()
		}
		if t := o.chooseTarget(); t != nil {
			o.act(o.chooseAction(), t)
		}
	}
}

// chooseAction goes through lockActions in random order. After the faults, it makes up for those
// that never succeeded, and otherwise only ends long turns.
func (o *operator) chooseAction() action {
	if !o.run.o.locks || o.run.plant.has(earlyGrant) {
		return removeName
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.healed != forever {
		return append(o.missingActions(), removeName)[0]
	}
	if len(o.deck) == 0 {
		for _, i := range o.rng.Perm(len(lockActions)) {
			o.deck = append(o.deck, lockActions[i])
		}
	}
	next := o.deck[0]
	o.deck = o.deck[1:]
	return next
}

// chooseTarget returns the holder of a long turn that still has its name, or nil.
func (o *operator) chooseTarget() *target {
	var working []turn
	now := o.run.history.now()
	o.mu.Lock()
	for _, t := range o.Turns {
		if o.isInChargeOf(t.Name) && t.To-t.From >= int64(longTurnMin) && now-t.To <= int64(workingGap) {
			working = append(working, *t)
		}
	}
	o.mu.Unlock()
	if len(working) == 0 {
		return nil
	}
	chosen := working[o.rng.Intn(len(working))]
	t := &target{name: chosen.Name, kind: chosen.Kind, process: chosen.process}
	status := o.read(o.path(t), &t.entry)
	if status == 200 || status == 404 {
		o.Lookups = append(o.Lookups, lookup{t.name, t.entry.Revision, span{now, o.run.history.now()}})
	}
	if t.entry.Revision != chosen.Token {
		return nil
	}
	return t
}

func (o *operator) path(t *target) string { return "/api/registry/" + t.name + "?env_id=" + o.env() }

func nodePath(id uint64) string { return "/api/nodes/" + decimal(id) }

// read returns the status; 0: there was no response.
func (o *operator) read(path string, into interface{}) int {
	response, err := o.send(o.rng, &request{method: "GET", target: path}, beatTimeout)
	if err != nil {
		return 0
	}
	if response.status == 200 {
		if err := json.Unmarshal(response.body, into); err != nil {
			o.run.find("answer", "GET %s: %v", path, err)
		}
	}
	return response.status
}

func (o *operator) saveBackup() {
	response, err := o.send(o.rng, &request{method: "GET", target: "/api/snapshot"}, beatTimeout)
	if err == nil && response.status == 200 {
		o.backups = append(o.backups, response.body)
	}
}

func (o *operator) newDeed(what action, t *target) *deed {
	return &deed{Action: what, Name: t.name, Token: t.entry.Revision, Node: t.entry.Node,
		Sent: o.run.history.now(), Done: forever}
}

func (o *operator) act(what action, t *target) {
	d := o.newDeed(what, t)
	if what == killHolder || what == pauseHolder {
		o.signal(what, t.process)
		d.Done = d.Sent
		o.record(d)
		return
	}
	// A paused holder is like one that is cut off: afterwards it works before it gets the news.
	if o.run.o.locks && (what == shortenLease || o.rng.Intn(3) == 0) {
		t.process.pause(briefPause)
	}
	change := o.prepare(what, t)
	if change == nil || !o.carryOut(d, change) {
		return
	}
	o.record(d)
	switch what {
	case removeName:
		o.run.plant.releaseEarly(o, t)
	case pauseName:
		o.planResume(t.name, namePauseMax)
	case revokeLease:
		// A deleted lunatic node has to be restarted. First it must stop its leaders by itself.
		if t.kind == lunaticKind {
			time.AfterFunc(leadTTL+time.Second, t.process.kill)
		}
	case replaceName:
		// The name becomes free while its former holder may still work.
		o.send(o.rng, &request{method: "DELETE", target: nodePath(o.replacementNode())}, beatTimeout)
	}
}

func (o *operator) signal(what action, p *process) {
	if what == pauseHolder {
		p.pause(o.upTo(2 * leadTTL))
		return
	}
	p.kill()
}

func (p *process) kill() {
	p.killed.Store(true)
	p.Kill()
}

func (p *process) pause(length time.Duration) {
	p.Signal(syscall.SIGSTOP)
	time.AfterFunc(length, func() { p.Signal(syscall.SIGCONT) })
}

func (o *operator) record(d *deed) {
	o.run.note("operator: %v", d)
	o.mu.Lock()
	defer o.mu.Unlock()
	o.Deeds = append(o.Deeds, d)
}

func (d *deed) String() string {
	text := fmt.Sprintf("%s at %.3f s, for token %d of %s on node %d", d.Action, float64(d.Sent)/1e9,
		d.Token, d.Name, d.Node)
	if d.Done == forever {
		return text + ", with unknown outcome"
	}
	return text
}

func (o *operator) replacementNode() uint64 { return replacementNodeFirst + o.serial }

func (o *operator) nextKey() [2]string {
	o.serial++
	return [2]string{"Idempotency-Key", "operator-" + decimal(o.serial)}
}

// prepare returns the request for an action, or nil if it is not possible now.
func (o *operator) prepare(what action, t *target) *request {
	key := o.nextKey()
	keyed := [][2]string{key}
	guarded := [][2]string{key, {"If-Match", `"` + decimal(t.entry.Revision) + `"`}}
	shortLease := []byte(fmt.Sprintf(`{"ttl_ms":%d}`, shortTTL.Milliseconds()))
	switch what {
	case removeName:
		return &request{"DELETE", o.path(t), guarded, nil}
	case replaceName:
		// With a lease, the new entry cannot stay for ever, not even by a restore.
		lease := &request{"PUT", nodePath(o.replacementNode()), nil, shortLease}
		if response, err := o.send(o.rng, lease, beatTimeout); err != nil || response.status != 200 {
			return nil
		}
		entry := fmt.Sprintf(`{"node_id":%d,"process_id":1}`, o.replacementNode())
		return &request{"PUT", o.path(t), guarded, []byte(entry)}
	case removeEnvironment:
		return &request{"DELETE", "/api/environments/" + o.env(), nil, nil}
	case restoreBackup:
		if len(o.backups) == 0 {
			return nil
		}
		backup := o.backups[o.rng.Intn(len(o.backups))]
		return &request{"PUT", "/api/snapshot?replace=true", keyed, backup}
	case moveName, pauseName:
		return o.prepareSteering(what, t, keyed)
	case shortenLease:
		return o.prepareShortening(t, keyed)
	case beginIncarnation:
		return &request{"PUT", nodePath(t.entry.Node) + "?incarnation=new", keyed, shortLease}
	case revokeLease:
		return &request{"DELETE", nodePath(t.entry.Node), keyed, nil}
	}
	return nil
}

// prepareShortening changes nothing but the time of the lease.
func (o *operator) prepareShortening(t *target, headers [][2]string) *request {
	var node struct {
		TTL         int64             `json:"ttl_ms"`
		Incarnation uint64            `json:"incarnation,omitempty"`
		Attributes  map[string]string `json:"attributes,omitempty"`
	}
	if o.read(nodePath(t.entry.Node), &node) != 200 {
		return nil
	}
	node.TTL = shortTTL.Milliseconds()
	body, _ := json.Marshal(node) // cannot fail for these types
	return &request{"PUT", nodePath(t.entry.Node), headers, body}
}

// carryOut sends the request, and completes the deed. Returns false if it definitely had no effect.
// A request with a key is retried, because an unknown outcome excuses more than a known one.
func (o *operator) carryOut(d *deed, change *request) (possible bool) {
	tries := actionTries
	if change.headers == nil {
		tries = 1
	}
	for i := 0; i < tries; i++ {
		response, err := o.send(o.rng, change, clientTimeout)
		switch {
		case errors.Is(err, errNotSent):
		case err != nil || response.status == 504:
			possible = true
		case response.status/100 == 2:
			d.Done, d.Revision = o.run.history.now(), response.revision()
			return true
		case response.status == 400:
			o.run.find("answer", "%v: %s", d, response.body)
			return possible
		case response.status != 503:
			return possible
		}
	}
	return possible
}
