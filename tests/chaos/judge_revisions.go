package main

import "sort"

// The revision is one counter for all names, and each answer contains the
// revision that it reflects. So all answers and all events of streams can be
// compared with one log: which change was made at which revision. Unlike the
// check with porcupine, this needs no search.

// observation is the state of one name at a revision, as an answer shows it.
type observation struct {
	key      string
	found    bool
	entry    holder
	revision uint64
}

// change is a change of one name: registered or removed.
type change struct {
	revision uint64
	held     bool
	owner    holder
}

// nameLog has the changes of one name.
type nameLog struct {
	changes []change // the known changes, by revision
	// The name may have been removed at an unknown revision: the answer of a
	// removal was lost, or the name belongs to a node whose lease may have ended.
	maybeRemoved bool
}

// observations returns what the answer shows of the state before the operation.
func (o *op) observations() []observation {
	before := o.Revision
	if o.changed() {
		before--
	}
	switch {
	case o.Outcome != decided || o.Kind == opBeat || o.Kind == opNodeUp || o.Kind == opNodeDown ||
		o.Kind == opAbort:
		return nil
	case o.Kind == opBatch && !o.succeeded():
		if !o.Found {
			return nil
		}
		return []observation{{keyOf(o.Env, o.Items[o.RefusedAt].Name), true, o.Entry, before}}
	case o.Kind == opBatch || o.Kind == opList:
		return o.observationsOfItems(before)
	case o.put() && o.succeeded(), o.Kind == opConfirm:
		return nil
	}
	return []observation{{o.key(), o.Found, o.Entry, before}}
}

// observationsOfItems leaves out the names that an earlier item of the batch
// changed.
func (o *op) observationsOfItems(before uint64) []observation {
	var all []observation
	touched := map[string]bool{}
	for i, s := range o.Results {
		it := &o.Items[i]
		if !touched[it.Name] && it.Kind != opPut {
			all = append(all, observation{keyOf(o.Env, it.Name), s.Found, s.Entry, before})
		}
		if o.Kind == opBatch && o.changedBy(i) {
			touched[it.Name] = true
		}
	}
	return all
}

// provenChanges returns the changes that the answer confirms, by name.
func (o *op) provenChanges() map[string]change {
	all := map[string]change{}
	switch {
	case !o.changed() || o.Kind == opNodeUp:
	case o.Kind == opBatch:
		for i, it := range o.Items {
			if o.changedBy(i) {
				all[keyOf(o.Env, it.Name)] = change{o.Revision, it.Kind == opPut,
					holderOf(it.Kind == opPut, o.Results[i].Entry)}
			}
		}
	default:
		all[o.key()] = change{o.Revision, o.put(), holderOf(o.put(), o.Entry)}
	}
	return all
}

func holderOf(held bool, h holder) holder {
	if !held {
		return holder{}
	}
	return h
}

// revisionLog has all changes that answers or streams prove.
type revisionLog struct {
	v        *verdict
	nameLogs map[string]*nameLog
	writers  map[origin]*op               // the operation that registers an owner
	at       map[uint64]map[string]change // by revision
	by       map[uint64]*op               // by revision: the operation that made the change, if known
}

type origin struct{ node, process uint64 }

func (h holder) origin() origin { return origin{h.Node, h.Process} }

func judgeRevisions(v *verdict, ops []*op, end ending) {
	c := &revisionLog{v: v, nameLogs: map[string]*nameLog{}, writers: map[origin]*op{},
		at: map[uint64]map[string]change{}, by: map[uint64]*op{}}
	for _, o := range ops {
		for _, it := range o.registrations() {
			c.writers[it.New.origin()] = o
		}
	}
	c.addAnswers(ops)
	judgeStreams(c, end)
	c.sort()
	for _, o := range ops {
		for _, s := range o.observations() {
			c.judgeObservation(o, s)
		}
		if o.Outcome == decided && o.Kind == opAtLeast && o.Revision < o.AtLeast {
			v.find("revision", "the answer is older than at_least: %v", o)
		}
	}
	c.judgeOwners(ops)
	judgeReplays(v, ops)
	judgeRealTime(v, ops)
	judgeSameReplica(v, ops)
	judgeRevisionCount(v, ops, end)
}

func (c *revisionLog) nameLog(key string) *nameLog {
	s := c.nameLogs[key]
	if s == nil {
		s = &nameLog{}
		c.nameLogs[key] = s
	}
	return s
}

// addChange adds a change that `what` proves. `by` is the operation that made it,
// or nil if that is unknown. Reports a revision with two different changes.
func (c *revisionLog) addChange(key string, n change, by *op, what interface{}) {
	known := c.at[n.revision]
	if known == nil {
		known = map[string]change{}
		c.at[n.revision] = known
	}
	if was, ok := known[key]; ok && was != n {
		c.v.find("revision", "revision %d has two different changes of %s: held=%v %v, and: %v",
			n.revision, key, was.held, was.owner, what)
		return
	} else if !ok {
		known[key] = n
		s := c.nameLog(key)
		s.changes = append(s.changes, n)
	}
	if by == nil {
		return
	}
	if was := c.by[n.revision]; was != nil && was != by {
		c.v.find("revision", "two operations changed something at revision %d: %v, and %v", n.revision,
			was, by)
		return
	}
	c.by[n.revision] = by
}

// addAnswers adds every change that an answer proves.
func (c *revisionLog) addAnswers(ops []*op) {
	for _, o := range ops {
		if o.put() && o.changed() && o.Entry.Revision != o.Revision {
			c.v.find("revision", "the entry and the answer have different revisions: %v", o)
		}
		for key, n := range o.provenChanges() {
			c.addChange(key, n, o, o)
		}
		for _, s := range o.observations() {
			c.nameLog(s.key)
			if s.found {
				c.addChange(s.key, change{s.entry.Revision, true, s.entry}, c.writers[s.entry.origin()], o)
			}
		}
		lost := o.Outcome == unknown && o.write()
		if (lost && o.remove()) || o.ofNode() {
			c.nameLog(o.key()).maybeRemoved = true
		}
		for _, it := range o.Items {
			if (lost && it.Kind == opRemove) || o.ofNode() {
				c.nameLog(keyOf(o.Env, it.Name)).maybeRemoved = true
			}
		}
	}
}

func (c *revisionLog) sort() {
	for _, s := range c.nameLogs {
		sort.Slice(s.changes, func(i, j int) bool {
			return s.changes[i].revision < s.changes[j].revision
		})
	}
}

// before returns the last known change of the name up to a revision.
func (s *nameLog) before(revision uint64) change {
	i := sort.Search(len(s.changes), func(i int) bool { return s.changes[i].revision > revision })
	if i == 0 {
		return change{}
	}
	return s.changes[i-1]
}

// judgeObservation compares an answer with the log: what it shows must have been
// the state at its revision. This holds for stale answers too.
func (c *revisionLog) judgeObservation(o *op, s observation) {
	nameLog := c.nameLog(s.key)
	last := nameLog.before(s.revision)
	switch {
	case s.found && last.revision != s.entry.Revision:
		c.v.find("revision", "the answer shows an entry that was replaced at revision %d: %v",
			last.revision, o)
	case !s.found && last.held && !nameLog.maybeRemoved:
		c.v.find("revision", "the answer does not show %v: %v", last.owner, o)
	}
}

// judgeOwners checks that each owner in an answer was registered for this name,
// by a write that was not refused.
func (c *revisionLog) judgeOwners(ops []*op) {
	for _, o := range ops {
		for _, s := range o.observations() {
			if s.found {
				c.judgeOwner(s.key, s.entry, o.Return, o)
			}
		}
	}
}

func (c *revisionLog) judgeOwner(key string, owner holder, seen int64, what interface{}) {
	w := c.writers[owner.origin()]
	if w == nil || !w.wantsTo(key, owner) {
		c.v.find("phantom", "an owner is shown that no client registered: %v", what)
		return
	}
	switch {
	case w.Outcome == refused || (w.Outcome == decided && !w.changed()):
		c.v.find("refused", "a refused write had an effect: %v; shown by: %v", w, what)
	case w.Call > seen:
		c.v.find("phantom", "an owner is shown before it was registered: %v", what)
	}
}

func (o *op) wantsTo(key string, owner holder) bool {
	for _, it := range o.registrations() {
		if keyOf(o.Env, it.Name) == key && it.New.origin() == owner.origin() {
			return true
		}
	}
	return false
}

// judgeReplays checks that a repeated request with the same key gets the same
// answer, with the header Idempotent-Replayed.
func judgeReplays(v *verdict, ops []*op) {
	for _, o := range ops {
		for _, again := range o.Replays {
			if again.String() != o.reply.String() || !sameResults(again.Results, o.Results) {
				v.find("key", "the same request with the same key has another outcome: %v; then: %v", o,
					again)
			} else if !again.Replayed {
				v.find("key", "a repeated request was applied again: %v", o)
			}
		}
	}
}

func sameResults(a, b []result) bool {
	if len(a) != len(b) {
		return false
	}
	for i := range a {
		if a[i] != b[i] {
			return false
		}
	}
	return true
}

// judgeRealTime checks across all names that an operation that begins after
// another has ended does not see an older state. Together with the check of
// each room by porcupine, this proves strict serializability.
func judgeRealTime(v *verdict, ops []*op) {
	var linear []*op
	for _, o := range ops {
		if o.linear() && o.Outcome == decided && o.Kind != opBeat {
			linear = append(linear, o)
		}
	}
	judgeRevisionsRise(v, linear, "the revision went back")
}

// judgeRevisionsRise checks that the revision of an operation is not lower than
// that of any operation that ended before it began. That of a change has to be
// higher.
func judgeRevisionsRise(v *verdict, ops []*op, what string) {
	byCall := append([]*op{}, ops...)
	byReturn := append([]*op{}, ops...)
	sort.SliceStable(byCall, func(i, j int) bool { return byCall[i].Call < byCall[j].Call })
	sort.SliceStable(byReturn, func(i, j int) bool { return byReturn[i].Return < byReturn[j].Return })
	var high *op
	ended := 0
	for _, o := range byCall {
		for ; ended < len(byReturn) && byReturn[ended].Return < o.Call; ended++ {
			if high == nil || byReturn[ended].Revision > high.Revision {
				high = byReturn[ended]
			}
		}
		if high == nil {
			continue
		}
		if o.Revision < high.Revision || (o.changed() && o.Revision == high.Revision) {
			v.find("real-time", "%s: %v, although before it: %v", what, o, high)
		}
	}
}

// judgeSameReplica checks that a process never shows an older state than it
// showed before, also in stale reads. Writes are left out: their answers reflect
// the state of the leader.
func judgeSameReplica(v *verdict, ops []*op) {
	type process struct{ replica, life int }
	lives := map[process][]*op{}
	for _, o := range ops {
		if o.Outcome == decided && o.Life != 0 && o.read() {
			p := process{o.Replica, o.Life}
			lives[p] = append(lives[p], o)
		}
	}
	for _, seen := range lives {
		judgeRevisionsRise(v, seen, "the revision went back on the same replica")
	}
}

// judgeRevisionCount compares the last revision with the number of changes. Each
// revision belongs to an acknowledged write, to a write whose answer was lost,
// or to the end of a lease. If a write was applied twice, or a refused one was
// applied, there are more revisions than changes.
func judgeRevisionCount(v *verdict, ops []*op, end ending) {
	// A run with --locks has no operations, and its restores raise the revision.
	if end.Revision == 0 || len(ops) == 0 {
		return
	}
	var acknowledged, high uint64
	possible := end.Applications.changesAtMost(end.Streams)
	for _, o := range ops {
		switch {
		case o.changed():
			acknowledged++
		case o.write() && (o.Outcome == unknown || (o.succeeded() && o.Kind == opNodeDown)):
			possible++
		}
		if o.Kind == opNodeUp && o.Outcome != refused {
			possible++ // the end of the lease is a change too
		}
		if o.Revision > high {
			high = o.Revision
		}
	}
	if high > end.Revision {
		v.find("revision", "the last revision is %d, but an answer had %d", end.Revision, high)
	}
	if acknowledged > end.Revision || end.Revision > acknowledged+possible {
		v.find("account", "%d changes were acknowledged and up to %d more are possible, but the last "+
			"revision is %d", acknowledged, possible, end.Revision)
	}
}
