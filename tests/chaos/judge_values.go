package main

import (
	"fmt"

	"github.com/anishathalye/porcupine"
)

const (
	shardGranted   = "granted"
	shardRead      = "read"
	shardWritten   = "written"
	shardFenced    = "fenced"    // a write was refused by its guard
	shardOvertaken = "overtaken" // a write was refused for its sequence number
	shardFrozen    = "frozen"    // only counted
)

var shardTallies = []string{shardGranted, shardRead, shardWritten, shardFenced, shardOvertaken, shardFrozen}

// shardStep is a request of a holder together with its result.
type shardStep struct {
	kind     string
	token    uint64
	sequence uint64
	content  string // empty if there is no value
}

type shardState struct {
	token    uint64 // of the last grant
	lost     bool   // a lease may end at any time, but its lock never comes back
	sequence uint64 // of the content
	content  string
}

func (s shardState) after(step shardStep) (bool, shardState) {
	next := s
	switch step.kind {
	case shardGranted:
		next.token = step.token
		next.lost = false
		return step.token > s.token, next
	case shardWritten:
		next.content = step.content
		next.sequence = step.sequence
		return step.token == s.token && !s.lost && step.sequence > s.sequence, next
	case shardOvertaken:
		return step.token == s.token && step.sequence < s.sequence, next
	case shardFenced:
		next.lost = s.lost || step.token == s.token
		return true, next
	default:
		return step.content == s.content, next
	}
}

var shardModel = porcupine.Model{
	Init: func() interface{} { return shardState{} },
	Step: func(state, input, _ interface{}) (bool, interface{}) {
		return state.(shardState).after(input.(shardStep))
	},
}

// judgeShards writes the steps of a shard that is not linearizable to events.log.
func (r *run) judgeShards(holders []*shardHolder) {
	histories := map[string][]porcupine.Operation{}
	for _, h := range holders {
		histories[h.shard] = append(histories[h.shard], h.steps...)
	}
	for shard, steps := range histories {
		result := porcupine.CheckOperationsTimeout(shardModel, steps, judgeTimeoutPerRoom)
		if result == porcupine.Ok {
			continue
		}
		r.find("checkpoint", "porcupine's result for %s is %s", shard, result)
		for _, s := range steps {
			r.note("%s from %d to %d: %+v", shard, s.Call, s.Return, s.Input)
		}
	}
}

func (r *run) judgeShardCoverage() {
	for _, what := range shardTallies {
		if r.tallies[what] == 0 {
			r.find("harness", "the count of %q is 0", what)
		}
	}
}

func (r *run) summaryOfShards() string {
	text := ""
	for _, what := range shardTallies {
		text += fmt.Sprintf(" %s=%d", what, r.tallies[what])
	}
	return text
}
