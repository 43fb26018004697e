package callsign

import (
	"container/list"
	"fmt"
	"sync"
)

// leadStep is how far each "write_superseded" puts the new numbers of a call ahead of the calls that begin
// later. Otherwise, a series of cancelled writes could starve a slow one.
const leadStep = 1 << 20

// writer orders the changes of a client (docs/internals/clients.md). Each request names its number and
// the floor. The replicas keep the highest floor, and refuse a write with a new key and a lower number.
//
// The floor passes an undecided write before its call returns, so that it replaces no later one. The key
// stops the late copies of a decided write until it is evicted, so for those the floor waits until it
// passes no running call. On a slow link, most writes have such copies.
type writer struct {
	id string

	mu          sync.Mutex
	last, floor uint64
	wanted      uint64    // the floor is to rise to this, and is never above it
	running     list.List // the *serial of each running call with a key, in the order of their bases
}

// serial is the number of one change. The mutex of the writer guards it.
type serial struct {
	base, number uint64 // without and with the lead
	lead         uint64
	place        *list.Element // in writer.running, or nil
	isFrozen     bool          // it is below the floor, and takes no new number
}

// stamp is what one attempt says in Callsign-Writer. It is empty for a request that changes nothing.
type stamp struct {
	id            string
	number, floor uint64
}

func newWriter() *writer { return &writer{id: fmt.Sprintf("%016x", max(random(), 1))} }

// begin numbers a call. One with a key needs an end.
func (w *writer) begin(s *serial, hasKey bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if s.isFrozen {
		return
	}
	*s = serial{}
	if hasKey {
		s.place = w.running.PushBack(s)
	}
	w.assignNumber(s)
}

// assignNumber gives s the next number. The caller holds the mutex.
func (w *writer) assignNumber(s *serial) {
	w.last = max(w.last+1, w.wanted)
	s.base, s.number = w.last, w.last+s.lead
	if s.place != nil {
		w.running.MoveToBack(s.place)
	}
}

// advanceFloor raises the floor as far as it passes no running call. The caller holds the mutex.
func (w *writer) advanceFloor() {
	limit := w.wanted
	if oldest := w.running.Front(); oldest != nil {
		limit = min(limit, oldest.Value.(*serial).base)
	}
	w.floor = max(w.floor, limit)
}

// stamp returns that of the next attempt. superseded is the number that the replicas have just refused,
// or 0. It returns false if the change has no other number, and so will never have an effect.
func (w *writer) stamp(s *serial, superseded uint64) (stamp, bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.advanceFloor()
	if superseded != 0 {
		s.lead += leadStep
	}
	if !s.isFrozen && (s.number < w.floor || s.number == superseded) {
		w.assignNumber(s)
	}
	return stamp{w.id, s.number, min(w.floor, s.number)}, s.number != superseded
}

// end ends a call with a key. mayArrive says whether a copy of it may still reach a replica.
func (w *writer) end(s *serial, mayArrive, isDecided bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if s.place != nil {
		w.running.Remove(s.place)
		s.place = nil
	}
	if mayArrive && isDecided {
		w.wanted = max(w.wanted, s.number+1)
	} else if mayArrive {
		w.pass(s)
	}
}

// pass puts all copies of a change that were sent before the changes that begin from now on. The caller
// holds the mutex.
func (w *writer) pass(s *serial) {
	w.floor = max(w.floor, s.number+1)
	w.wanted = max(w.wanted, w.floor)
}

// freeze is pass, also for all further copies. They still get the result if the key is known.
func (w *writer) freeze(s *serial) {
	w.mu.Lock()
	defer w.mu.Unlock()
	s.isFrozen = true
	s.number = max(s.number, 1)
	w.pass(s)
}

func isSuperseded(err error) bool { return refusal(err).Code == "write_superseded" }
