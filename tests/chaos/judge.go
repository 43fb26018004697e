package main

import (
	"fmt"
	"os"
	"path/filepath"
	"sort"
	"time"

	"github.com/anishathalye/porcupine"
)

const (
	judgeTimeoutPerRoom = 20 * time.Second
	judgeTimeout        = 120 * time.Second // for all rooms together
	findingsShown       = 12                // of each kind; further ones are only counted
	drawingsMax         = 3
)

// finding is something that cannot happen if callsign and this program are
// correct.
type finding struct {
	kind string // such as linearizability, revision, death, log
	text string
}

// verdict is the list of findings.
type verdict struct {
	findings []finding
	counts   map[string]int
}

func (v *verdict) find(kind, format string, a ...interface{}) {
	if v.counts == nil {
		v.counts = map[string]int{}
	}
	v.counts[kind]++
	if v.counts[kind] <= findingsShown {
		v.findings = append(v.findings, finding{kind, fmt.Sprintf(format, a...)})
	}
}

// add appends the findings of another verdict.
func (v *verdict) add(other *verdict) {
	for _, f := range other.findings {
		v.find(f.kind, "%s", f.text)
	}
}

func (v *verdict) print() {
	for _, f := range v.findings {
		fmt.Printf("chaos: FOUND %s: %s\n", f.kind, f.text)
	}
	for kind, n := range v.counts {
		if n > findingsShown {
			fmt.Printf("chaos: FOUND %s: %d more\n", kind, n-findingsShown)
		}
	}
}

// judge runs all checks that need only the history. For rooms that are not
// linearizable it writes diagrams to dir.
func judge(ops []*op, end ending, dir string) *verdict {
	v := &verdict{}
	if len(end.KeyCalls) > 0 {
		judgeKeys(v, end.KeyCalls, dir)
		return v
	}
	judgeRevisions(v, ops, end)
	judgeClaims(v, ops)
	judgeApplications(v, ops, end.Applications)
	judgeRooms(v, ops, inOrder(end.Disturbed), dir)
	return v
}

// judgeRooms lets porcupine check each room separately: a history is
// linearizable if and only if it is linearizable for each object (Herlihy and
// Wing 1990, theorem 1). Here an object is one name, or several names that
// change together, by a batch or with their node.
func judgeRooms(v *verdict, ops []*op, disturbed []span, dir string) {
	rooms := map[string][]*op{}
	for _, o := range ops {
		rooms[o.room()] = append(rooms[o.room()], o)
	}
	keys := make([]string, 0, len(rooms))
	for key := range rooms {
		keys = append(keys, key)
	}
	sort.Strings(keys)
	drawn := 0
	deadline := time.Now().Add(judgeTimeout)
	for _, key := range keys {
		if err := numberNames(rooms[key]); err != nil {
			v.find("harness", "%s: %v", key, err)
			continue
		}
		all := leases(rooms[key], disturbed)
		plain := porcupineHistory(rooms[key])
		history := withExpiries(plain, all, false, false)
		result := porcupine.Unknown
		if time.Now().Before(deadline) {
			result = porcupine.CheckOperationsTimeout(model, history, judgeTimeoutPerRoom)
		}
		switch result {
		case porcupine.Ok:
			continue
		case porcupine.Unknown:
			v.find("undecided", "%s: no verdict on %d operations in time", key, len(history))
			continue
		}
		picture := "no diagram"
		if dir != "" && drawn < drawingsMax {
			drawn++
			picture = draw(model, history, filepath.Join(dir, fmt.Sprintf("violation-%d.html", drawn)))
		}
		kind, text := blame(plain, all)
		v.find(kind, "%s: %d operations: %s; %s", key, len(history), text, picture)
	}
}

func draw(model porcupine.Model, history []porcupine.Operation, path string) string {
	_, info := porcupine.CheckOperationsVerbose(model, history, judgeTimeoutPerRoom)
	if err := porcupine.VisualizePath(model, info, path); err != nil {
		return err.Error()
	}
	return path
}

// judgeFile judges the history of an earlier run again.
func judgeFile(path string) int {
	ops, end, err := loadHistory(path)
	if err != nil {
		fmt.Fprintf(os.Stderr, "chaos: %v\n", err)
		return exitUsage
	}
	v := judge(ops, end, filepath.Dir(path))
	v.print()
	fmt.Printf("chaos: %d operations, %d findings\n", len(ops)+len(end.KeyCalls), len(v.findings))
	if len(v.findings) > 0 {
		return exitFail
	}
	return exitPass
}
