package sharing

import (
	"errors"
	"fmt"
	"math"
	"testing"
	"time"

	"callsign.example/callsign"
	"github.com/anishathalye/porcupine"
)

// version is the state of a name or value. Each write has its own id. The zero value is "absent".
type version struct{ id, revision uint64 }

// operation is a call and its result.
type operation struct {
	key        string
	id         uint64 // of a write; 0 for a read
	ifRevision uint64 // 0 without that condition
	isGuarded  bool
	call, ret  time.Duration
	seen       version // what it has read or written, or what has refused it
	err        error
}

func (op operation) isRefused() bool { return errors.Is(op.err, callsign.ErrRefused) }

var model = porcupine.Model{
	Init: func() any { return version{} },
	Step: func(state, input, _ any) (bool, any) {
		current, op := state.(version), input.(operation)
		if op.id == 0 {
			return op.seen == current, current
		}
		isMet := op.ifRevision == 0 || op.ifRevision == current.revision
		if op.isRefused() {
			return !isMet && op.seen == current, current
		}
		return isMet && op.seen.revision > current.revision, op.seen
	},
}

// followsLaterWrite reports whether a write was applied after one that began after its return. Both have
// the same key, or the same guard.
func followsLaterWrite(op operation, history []operation) bool {
	for _, later := range history {
		isOrdered := later.key == op.key || (op.isGuarded && later.isGuarded)
		isLater := isOrdered && later.id != 0 && later.call > op.ret
		if isLater && later.err == nil && later.seen.revision <= op.seen.revision {
			return true
		}
	}
	return false
}

// judge returns an error unless the history is linearizable. It leaves out calls without an effect,
// and writes of unknown outcome that no other call has seen.
func judge(history []operation) error {
	revisions := map[uint64]uint64{}
	for _, op := range history {
		if op.seen.id != 0 {
			revisions[op.seen.id] = op.seen.revision
		}
	}
	byKey := map[string][]porcupine.Operation{}
	for _, op := range history {
		if errors.Is(op.err, callsign.ErrUnknown) && revisions[op.id] != 0 {
			op.seen = version{op.id, revisions[op.id]}
			if followsLaterWrite(op, history) {
				return fmt.Errorf("a write was applied after a later one of its client: %+v", op)
			}
			op.ret = math.MaxInt64
		} else if op.err != nil && !op.isRefused() {
			continue
		}
		byKey[op.key] = append(byKey[op.key], porcupine.Operation{Input: op, Call: int64(op.call), Return: int64(op.ret)})
	}
	for key, ops := range byKey {
		if !porcupine.CheckOperations(model, ops) {
			return fmt.Errorf("the history of %s is not linearizable: %+v", key, ops)
		}
	}
	return nil
}

func TestJudgeFindsFaults(t *testing.T) {
	first := operation{id: 1, call: 1, ret: 2, seen: version{1, 1}}
	second := operation{id: 2, call: 3, ret: 4, seen: version{2, 2}, isGuarded: true}
	read := operation{call: 5, ret: 6, seen: version{1, 3}}
	abandoned := operation{id: 1, call: 1, ret: 2, err: callsign.ErrUnknown}
	concurrent := operation{id: 1, call: 1, ret: 4, err: callsign.ErrUnknown}
	guarded := operation{id: 1, call: 1, ret: 2, err: callsign.ErrUnknown, isGuarded: true}
	elsewhere := second
	elsewhere.key = "other"
	for name, history := range map[string][]operation{
		"concurrent calls have no order": {concurrent, second, read},
		"different keys have no order":   {abandoned, elsewhere, read},
	} {
		if err := judge(history); err != nil {
			t.Error(name, err)
		}
	}
	unavailable := operation{id: 1, call: 1, ret: 2, err: callsign.ErrUnavailable}
	refused := operation{id: 3, ifRevision: 2, call: 5, ret: 6, seen: version{2, 2}, err: callsign.ErrRefused}
	for name, history := range map[string][]operation{
		"applied twice":           {first, second, read},
		"late":                    {abandoned, second, read},
		"guarded, and late":       {guarded, elsewhere, read},
		"unavailable but applied": {unavailable, second, read},
		"wrongly refused":         {second, refused},
	} {
		if judge(history) == nil {
			t.Error("not found:", name)
		}
	}
}
