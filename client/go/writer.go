package callsign

import (
	"fmt"
	"sync"
)

// leadStep is how far each renumbering of a call puts it ahead of the calls that begin later. Otherwise,
// a series of cancelled writes could starve a slow one.
const leadStep = 1 << 20

// writer orders the changes of a client (docs/internals/clients.md). Each request names its number and
// the floor. The replicas keep the highest floor, and refuse a write with a new key and a lower number.
// The floor passes a write that may still arrive before its call returns, so it replaces no later one.
type writer struct {
	id string

	mu          sync.Mutex
	last, floor uint64
}

// serial is the number of one change. The mutex of the writer guards it.
type serial struct {
	number       uint64
	renumberings uint64
	isFrozen     bool // it is below the floor, and takes no new number
}

// stamp is what one attempt says in Callsign-Writer. It is empty for a request that changes nothing.
type stamp struct {
	id            string
	number, floor uint64
}

func newWriter() *writer { return &writer{id: fmt.Sprintf("%016x", max(random(), 1))} }

// begin numbers a call.
func (w *writer) begin(s *serial) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if s.isFrozen {
		return
	}
	w.last = max(w.last+1, w.floor)
	*s = serial{number: w.last}
}

// stamp returns that of the next attempt. superseded is the number that the replicas have just refused,
// or 0. It returns false if the change has no other number, and so will never have an effect.
func (w *writer) stamp(s *serial, superseded uint64) (stamp, bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !s.isFrozen && (s.number < w.floor || s.number == superseded) {
		s.renumberings++
		s.number = max(w.last+1, w.floor) + s.renumberings*leadStep
	}
	return stamp{w.id, s.number, min(w.floor, s.number)}, s.number != superseded
}

// pass puts all copies of a change that were sent before the changes that begin from now on.
func (w *writer) pass(s *serial) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.floor = max(w.floor, s.number+1)
}

// freeze is pass, also for all further copies. They still get the result if the key is known.
func (w *writer) freeze(s *serial) {
	w.mu.Lock()
	defer w.mu.Unlock()
	s.isFrozen = true
	s.number = max(s.number, 1)
	w.floor = max(w.floor, s.number+1)
}

func isSuperseded(err error) bool { return refusal(err).Code == "write_superseded" }
