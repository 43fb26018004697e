package callsign

import (
	"context"
	"errors"
	"sync"
)

var errOvertaken = errors.New("callsign: a later change by the same client has overtaken the registration")

// repeats has the changes that the sessions of a client repeat after their calls have returned. Each
// repetition takes a new number, so the floor alone would not keep it behind a later change of its name
// that is not the session's. The zero value is ready.
type repeats struct {
	mu     sync.Mutex
	byName map[scopedName][]*change
}

type scopedName struct {
	env  uint64
	name string
}

// add lists a change until remove is called or its session ends.
func (rs *repeats) add(s *Session, ch *change) (remove func()) {
	at := scopedName{s.c.env, ch.op.name}
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if rs.byName == nil {
		rs.byName = map[scopedName][]*change{}
	}
	rs.byName[at] = append(rs.byName[at], ch)
	stop := context.AfterFunc(s.ctx, func() { rs.remove(at, ch) })
	return func() {
		stop()
		rs.remove(at, ch)
	}
}

func (rs *repeats) remove(at scopedName, ch *change) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	_, rs.byName[at] = partition(rs.byName[at], isOneOf(ch))
	if len(rs.byName[at]) == 0 {
		delete(rs.byName, at)
	}
}

// overtake keeps the sessions' repetitions from undoing a change that is about to begin.
func (c *Client) overtake(later Op) {
	rs := &c.t.repeats
	rs.mu.Lock()
	defer rs.mu.Unlock()
	for _, ch := range rs.byName[scopedName{c.env, later.name}] {
		if ch.op.mayUndo(later) {
			c.t.writer.freeze(ch.r.serial)
		}
	}
}

// mayUndo reports whether op, a put or a removal of a session, could undo a later operation on its name.
func (op Op) mayUndo(later Op) bool {
	if op.kind == "remove" { // it requires its owner
		return later.kind == "put" && later.nodeID == op.nodeID && later.processID == op.processID
	}
	return later.kind == "put" || later.kind == "remove"
}

// takingOp stands for a claim or a lock, whose owner no removal of a session names.
func takingOp(name string) Op { return PutOp(name, 0, 0) }
