package main

import (
	"testing"
	"time"
)

// Times are in tenths of a second, so a lease is 30.
const tenth = int64(100 * time.Millisecond)

func locked(token uint64, from, to int64) *turn {
	return &turn{Name: "n", Token: token, span: span{from * tenth, to * tenth}}
}

func inSession(node uint64, t *turn) *turn {
	t.Node = node
	return t
}

// did is aimed at token 1 of node 7, and acknowledged immediately with revision 5.
func did(what action, at int64) *deed {
	return &deed{what, "n", 1, 7, at * tenth, at * tenth, 5}
}

func tried(what action, at int64) *deed { return &deed{what, "n", 1, 7, at * tenth, forever, 0} }

func TestTurns(t *testing.T) {
	first, early := locked(1, 0, 20), locked(9, 15, 30)
	for _, c := range []struct {
		name        string
		first, next *turn
		deed        *deed
		found       string
	}{
		{"one after the other", first, locked(9, 21, 30), nil, "nothing"},
		{"an overlap", first, early, nil, "1 overlap"},
		{"the same token twice", first, locked(1, 21, 30), nil, "1 token"},
		{"a lower token", locked(9, 0, 20), locked(1, 21, 30), nil, "1 token"},
		{"a lock outlasts a removal", first, early, did(removeName, 10), "1 overlap"},
		{"a lock outlasts a restore", first, early, did(restoreBackup, 10), "1 overlap"},
		{"a lock outlasts a shorter lease", first, early, did(shortenLease, 10), "1 overlap"},
		{"a lock outlasts its incarnation", first, early, did(beginIncarnation, 10), "1 overlap"},
		{"a lock outlasts a move", first, early, did(moveName, 10), "1 overlap"},
		{"a lock outlasts a pause", first, early, did(pauseName, 10), "1 overlap, 1 pause"},
		{"a move is noticed late", locked(1, 0, 41), nil, did(moveName, 10), "1 loss"},
		{"a revocation is a release", first, early, did(revokeLease, 10), "nothing"},
		{"so is one of unknown outcome", first, early, tried(revokeLease, 10), "nothing"},
		{"but not a later one", first, early, did(revokeLease, 16), "1 overlap"},
		{"it releases all locks of a session", inSession(7, locked(2, 0, 20)), early,
			did(revokeLease, 10), "nothing"},
		{"but not its later ones", inSession(7, locked(6, 11, 20)), early, did(revokeLease, 10),
			"1 overlap"},
		{"nor those of another", inSession(8, locked(2, 0, 20)), early, did(revokeLease, 10),
			"1 overlap"},
		{"an overlap lasts one lease at most", locked(1, 0, 46), early, tried(revokeLease, 10),
			"1 overlap"},
		{"a loss is noticed in time", locked(1, 0, 40), nil, did(replaceName, 10), "nothing"},
		{"a loss is noticed late", locked(1, 0, 41), nil, did(replaceName, 10), "1 loss"},
		{"a restore is a loss for all", locked(2, 0, 41), nil, did(restoreBackup, 10), "1 loss"},
		{"a removal may have failed", locked(1, 0, 60), nil, tried(removeName, 10), "nothing"},
		{"a shorter lease is no loss", locked(1, 0, 60), nil, did(shortenLease, 10), "nothing"},
	} {
		a, v := &applications{Turns: []*turn{c.first}}, &verdict{}
		if c.next != nil {
			a.Turns = append(a.Turns, c.next)
		}
		if c.deed != nil {
			a.Deeds = []*deed{c.deed}
		}
		if a.judgeTurns(v); v.counted() != c.found {
			t.Errorf("%s: found %s, expected %s", c.name, v.counted(), c.found)
		}
	}
}

func TestNoGrantDuringPause(t *testing.T) {
	a := &applications{Turns: []*turn{locked(5, 0, 10), locked(6, 11, 12), locked(7, 21, 22)},
		Deeds: []*deed{
			{Action: resumeName, Name: "n", Sent: tenth, Done: 2 * tenth},
			{Action: pauseName, Name: "n", Sent: 8 * tenth, Done: 9 * tenth, Revision: 5},
			{Action: resumeName, Name: "other", Sent: 10 * tenth, Done: forever},
			{Action: resumeName, Name: "n", Sent: 20 * tenth, Done: forever}}}
	v := &verdict{}
	if a.judgeTurns(v); v.counted() != "1 pause" {
		t.Errorf("found %s", v.counted())
	}
}

func TestTokenIsRevisionOfEntry(t *testing.T) {
	a := &applications{Turns: []*turn{locked(1, 0, 20)},
		Lookups: []lookup{{"n", 1, span{tenth, 2 * tenth}}, {"n", 2, span{11 * tenth, 12 * tenth}}}}
	undisturbed, replaced := &verdict{}, &verdict{}
	a.judgeTurns(undisturbed)
	a.Deeds = []*deed{did(replaceName, 10)}
	a.judgeTurns(replaced)
	if undisturbed.counted() != "1 token" || replaced.counted() != "nothing" {
		t.Errorf("found %s, and %s after a replacement", undisturbed.counted(), replaced.counted())
	}
}
