package callsign

import "testing"

func beginCall(w *writer) *serial {
	s := &serial{}
	w.begin(s, true)
	return s
}

func expectStamp(t *testing.T, w *writer, s *serial, superseded, number, floor uint64) {
	t.Helper()
	if got, _ := w.stamp(s, superseded); got.number != number || got.floor != floor {
		t.Fatal("the number and the floor are", got.number, got.floor, "instead of", number, floor)
	}
}

func TestFloorOfDecidedCallsFollowsTheOldestRunningOne(t *testing.T) {
	w := newWriter()
	first, second, decided := beginCall(w), beginCall(w), beginCall(w)
	w.end(decided, true, true)
	expectStamp(t, w, second, 0, 2, 1)
	w.end(first, false, true)
	expectStamp(t, w, second, 0, 2, 2)
	w.end(second, false, true)
	expectStamp(t, w, beginCall(w), 0, 4, 4)
}

func TestOnlySupersededCallGetsALead(t *testing.T) {
	w := newWriter()
	slow := beginCall(w)
	w.end(beginCall(w), true, false)
	expectStamp(t, w, slow, 0, 3, 3)

	// The response to its first attempt counts, although the call has another number by then.
	w.end(beginCall(w), true, false)
	expectStamp(t, w, slow, 1, 5+leadStep, 5)
	w.end(beginCall(w), true, false)
	expectStamp(t, w, slow, 0, 5+leadStep, 7)

	// A later call is above all its copies, so that the floor can pass them.
	w.end(slow, true, true)
	expectStamp(t, w, beginCall(w), 0, 6+leadStep, 6+leadStep)
}

func TestFrozenChangeNeitherWaitsForNorHoldsTheFloor(t *testing.T) {
	w := newWriter()
	running, frozen := beginCall(w), beginCall(w)
	w.freeze(frozen)
	expectStamp(t, w, running, 0, 3, 3)
	w.end(frozen, true, false)

	w.begin(frozen, true)
	w.end(running, true, true)
	expectStamp(t, w, beginCall(w), 0, 4, 4)
	expectStamp(t, w, frozen, 0, 2, 2)
}
