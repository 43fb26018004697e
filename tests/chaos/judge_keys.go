package main

import (
	"fmt"
	"path/filepath"
	"reflect"
	"sort"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"
)

// Consul's keys as a state machine. Each write has its own value, and no session ends. So a key
// has the index that a read has shown exactly as long as it has the value of that read.

// folderState has an entry for each of folderKeys, which is zero if the key is absent.
type folderState [len(folderKeys)]keyEntry

func (e keyEntry) exists() bool { return e.Key != "" }

// permits tells whether the condition of the operation holds.
func (e keyEntry) permits(o keyOp) bool {
	switch o.Verb {
	case "get":
		return e.exists()
	case "check-not-exists":
		return !e.exists()
	case "cas":
		return e.Value == o.Seen.Value
	case "check-index":
		return e.exists() && e.Value == o.Seen.Value
	case "delete-cas":
		return !e.exists() || e.Value == o.Seen.Value
	case "lock":
		return e.Session == "" || e.Session == o.Session
	case "unlock", "check-session":
		return e.Session == o.Session
	}
	return true
}

// after returns the entry that a permitted operation leaves.
func (e keyEntry) after(o keyOp) keyEntry {
	switch o.Verb {
	case "delete", "delete-cas", "delete-tree":
		return keyEntry{}
	case "set", "cas":
		e.LockIndex = 0 // as in Consul, although the holder stays
	case "lock":
		if e.Session == "" {
			e.LockIndex++
		}
		e.Session = o.Session
	case "unlock":
		e.Session = ""
	default:
		return e
	}
	e.Key, e.Value, e.Flags = o.Key, o.Value, o.Flags
	return e
}

func (o keyOp) concerns(key string) bool {
	if strings.HasSuffix(o.Verb, "-tree") {
		return strings.HasPrefix(key, o.Key)
	}
	return key == o.Key
}

// apply carries out all operations, or none.
func (s folderState) apply(ops []keyOp) (next folderState, results []keyEntry, applied bool) {
	next = s
	for _, o := range ops {
		for i, key := range folderKeys {
			if !o.concerns(key) {
				continue
			}
			if !next[i].permits(o) {
				return s, nil, false
			}
			next[i] = next[i].after(o)
			result := next[i]
			if !strings.HasPrefix(o.Verb, "get") {
				result.Value = keyValue{}
			}
			if result.exists() {
				results = append(results, result)
			}
		}
	}
	return next, results, true
}

var folderModel = porcupine.Model{
	Init: func() any { return folderState{} },
	Step: func(state, input, _ any) (bool, any) {
		c := input.(*keyCall)
		next, results, applied := state.(folderState).apply(c.Ops)
		if c.Outcome == unknown {
			return true, next
		}
		if !c.IsTxn && !c.onlyReads() {
			results = nil // the response is only true or false
		}
		return applied == c.Applied && reflect.DeepEqual(results, c.Results), next
	},
	DescribeOperation: func(input, _ any) string {
		c := input.(*keyCall)
		return fmt.Sprintf("%s: %v -> %s %t %v", c.Gateway, c.Ops, c.Outcome, c.Applied, c.Results)
	},
}

// folderHistories lets a write with an unknown outcome take effect at any later time. After all
// other calls, that is the same as never.
func folderHistories(calls []*keyCall) map[string][]porcupine.Operation {
	histories := map[string][]porcupine.Operation{}
	for _, c := range calls {
		step := porcupine.Operation{ClientId: c.Client, Input: c, Call: c.From, Return: c.To}
		if c.Outcome == unknown {
			if c.onlyReads() {
				continue
			}
			step.Return = forever
		}
		histories[c.Folder] = append(histories[c.Folder], step)
	}
	return histories
}

// judgeKeys lets porcupine check each folder, and writes diagrams of violations to dir.
func judgeKeys(v *verdict, calls []*keyCall, dir string) {
	histories := folderHistories(calls)
	var folders []string
	for folder := range histories {
		folders = append(folders, folder)
	}
	sort.Strings(folders)
	deadline := time.Now().Add(judgeTimeout)
	for _, folder := range folders {
		history := histories[folder]
		result := porcupine.Unknown
		if left := time.Until(deadline); left > 0 {
			result = porcupine.CheckOperationsTimeout(folderModel, history, left)
		}
		switch result {
		case porcupine.Unknown:
			v.find("undecided", "%s: no verdict on %d requests in time", folder, len(history))
		case porcupine.Illegal:
			picture := "no diagram"
			if drawn := v.counts["keys"]; dir != "" && drawn < drawingsMax {
				path := filepath.Join(dir, fmt.Sprintf("violation-%d.html", drawn+1))
				picture = draw(folderModel, history, path)
			}
			v.find("keys", "%s: %d requests are not linearizable; %s", folder, len(history), picture)
		}
	}
}
