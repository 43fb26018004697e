package main

import (
	"testing"
	"time"
)

func day(tenths int64) time.Time { return time.Unix(0, tenths*tenth) }

// holding is a row, and what its holder really did.
type holding struct {
	row
	account
}

func held(kind string, how conduct, from, to int64) holding {
	h := holding{row{Node: 7, Start: day(from), End: day(to)},
		account{Kind: kind, Conduct: how, Began: from * tenth, Over: to * tenth}}
	if how == hangs || how == idles {
		return h.recorded("released", "failed", "unhealthy")
	}
	return h.recorded("released", "succeeded", "")
}

func (h holding) recorded(cause, outcome, reason string) holding {
	h.Cause, h.Outcome, h.Reason = cause, outcome, reason
	h.Bad = outcome == "failed" || cause == "lease_expired"
	return h
}

func (h holding) worked(from, to int64) holding {
	h.Began, h.Over = from*tenth, to*tenth
	return h
}

func (h holding) silentSince(at int64) holding {
	h.LastAlive = day(at)
	return h.recorded("lease_expired", "", "")
}

func (h holding) afterGap(tenths int64) holding {
	ms := 100 * tenths
	h.GapMs = &ms
	return h
}

// compared reads the record twice, and has an operator who has moved the name.
func compared(all ...holding) *comparison {
	a := &applications{Deeds: []*deed{did(moveName, 1)}}
	a.Accounts = map[string]*account{}
	r := reading{Name: "n", At: 100 * tenth}
	for i := range all {
		all[i].Token = uint64(i + 1)
		r.Holders = append(r.Holders, all[i].row)
		a.Accounts[accountKey("n", all[i].Token)] = &all[i].account
	}
	a.Readings = []reading{r, r}
	return a.judgeRecords(&verdict{})
}

func TestShortGapIsFound(t *testing.T) {
	first, next := held("go-lead", succeeds, 1, 10), held("run", succeeds, 50, 60)
	for _, c := range []struct {
		name   string
		before []holding
		next   holding
		gap    int64
	}{
		{"a release", []holding{first}, next, 40},
		{"a late release", []holding{first.worked(1, 5)}, next, 45},
		{"a hang", []holding{held(checkedKind, hangs, 1, 50).worked(2, 20)}, next, 30},
		{"a slow start", []holding{first}, held(checkedKind, succeeds, 10, 60).worked(30, 60), 20},
		{"never healthy", []holding{first, held(checkedKind, idles, 10, 50)}, next, 40},
		{"a crash", []holding{held("run", "", 1, 50).silentSince(20)}, next, 30},
		{"a dead standby", []holding{first, held("", "", 12, 50).silentSince(5)}, next, 40},
	} {
		for gap, expected := range map[int64]string{c.gap - 1: "1 gap", c.gap: "nothing", 99: "nothing"} {
			if found := compared(append(c.before, c.next.afterGap(gap))...).v.counted(); found != expected {
				t.Errorf("%s, with a gap of %d: found %s, expected %s", c.name, gap, found, expected)
			}
		}
	}
	if compared(first, held(checkedKind, idles, 10, 50).afterGap(0)).v.counted() != "1 gap" {
		t.Error("a holder that never worked has ended a gap")
	}
}

func TestWrongEndIsFound(t *testing.T) {
	for _, c := range []struct {
		kind                          string
		how                           conduct
		cause, outcome, reason, found string
	}{
		{"go-lead", fails, "released", "failed", "main.plannedError", "nothing"},
		{"go-lead", fails, "released", "succeeded", "", "1 end"},
		{"go-lead", fails, "released", "stopped", "", "1 end"},
		{"go-lead", fails, "released", "failed", "another type", "1 end"},
		{"go-lead", fails, "released", "failed", "plannedError: secret", "1 end"},
		{"go-lead", fails, "released", "", "", "1 end"},
		{"go-lead", fails, "node_deleted", "", "", "1 end"},
		{"go-lead", fails, "lease_expired", "", "", "nothing"},
		{"go-lead", succeeds, "released", "failed", "main.plannedError", "1 end"},
		{"go-lead", succeeds, "released", "failed", "the lease was not renewed", "nothing"},
		{"go-lead", succeeds, "moved", "stopped", "", "nothing"},
		{"go-lead", cancels, "released", "stopped", "", "nothing"},
		{"go-lead", cancels, "released", "succeeded", "", "1 end"},
		{"python-lead", stops, "moved", "stopped", "", "nothing"},
		{"python-lead", stops, "moved", "succeeded", "", "1 end"},
		{"python-lead", stops, "moved", "", "", "1 end"},
		{"c-reporter", succeeds, "released", "stopped", "", "nothing"},
		{"python-lead", stops, "paused", "stopped", "", "1 end"},
		{"python-lead", stops, "released", "stopped", "", "1 end"},
		{"erlang-singleton", "", "moved", "failed", "killed", "1 end"},
		{"run", "", "moved", "failed", "killed before it had finished its stop", "nothing"},
		{"run", "", "released", "succeeded", "", "1 end"},
		{checkedKind, hangs, "released", "stopped", "", "1 end"},
		{"released-run", "", "node_deleted", "", "", "nothing"},
		{"", "", "replaced", "", "", "1 end"},
	} {
		h := held(c.kind, c.how, 1, 10).recorded(c.cause, c.outcome, c.reason)
		if found := compared(h).v.counted(); found != c.found {
			t.Errorf("%v: found %s", c, found)
		}
	}
}

func TestOnlyComparisonsCount(t *testing.T) {
	first, next := held("go-lead", succeeds, 1, 10), held("run", succeeds, 50, 60)
	reporters := []*candidate{{kind: "go-lead"}}
	complete := len(compared(first, next.afterGap(40)).missing(reporters))
	for name, c := range map[string]*comparison{
		"an unknown gap": compared(first, next),
		"a wrong clock":  compared(first, held("run", succeeds, 90000, 90010).afterGap(0)),
		"an excused end": compared(first.recorded("released", "failed", "lease"), next.afterGap(40)),
	} {
		if missing := c.missing(reporters); len(missing) != complete+1 || c.v.counted() != "nothing" {
			t.Errorf("%s: found %s, and misses %v", name, c.v.counted(), missing)
		}
	}
}
