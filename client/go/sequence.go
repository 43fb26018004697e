package callsign

import (
	"context"
	"encoding/json"
	"errors"
	"sync"
)

// sequenceShared is above all clocks, so that clients on several machines can agree on a number.
const sequenceShared = 1 << 52

const overtakenAdvice = "other changes under this lock have overtaken this one; " +
	"let their writers pause, or give this writer its own lock"

// sequence numbers the guarded changes of a client (docs/internals/clients.md, rule 24).
type sequence struct {
	mu      sync.Mutex
	number  uint64
	running int // requests that have begun and not ended
}

// begin returns the number for a request. least is the number that a refusal of it has named, or 0.
func (s *sequence) begin(least uint64) uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if least > s.number || s.running == 0 {
		now := uint64(leaseClock().Microseconds())
		if least > s.number && least > now {
			s.raise(least)
			s.raise(sequenceShared)
		}
		s.raise(now)
	}
	s.running++
	return s.number
}

func (s *sequence) raise(to uint64) {
	if to > s.number {
		s.number = to
	}
}

// end ends a request that has number. It is settled if no copy of it can arrive any more.
// Requests that share a number raise it once, so that they rarely overtake each other.
func (s *sequence) end(number uint64, isSettled bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.running--
	if !isSettled {
		s.raise(number + 1)
	}
}

// change sends a write. If it is guarded, it is sent again while a later one overtakes it.
func (t *transport) change(ctx context.Context, r *request) (attempt, error) {
	if r.guardedIn == nil {
		return t.do(ctx, r)
	}
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = t.limit(ctx, 0)
		defer cancel()
	}
	var least uint64
	for {
		r.sequence = t.sequence.begin(least)
		a, err := t.do(ctx, r)
		t.sequence.end(r.sequence, !a.uncertain)
		var open *undecidedError
		if least != 0 && errors.As(err, &open) {
			open.detail += "; " + overtakenAdvice
		}
		if refusal(err).Code != "sequence_too_low" {
			return a, err
		}
		var body struct {
			Sequence uint64 `json:"sequence"`
		}
		if json.Unmarshal(a.body, &body) != nil || body.Sequence <= r.sequence {
			return a, err
		}
		least = body.Sequence
	}
}
