package main

import (
	"fmt"
	"time"
)

// judgeTurns checks the guarantees for holders in docs/safety.md, "Leaders".
func (a *applications) judgeTurns(v *verdict) {
	for i, t := range a.Turns {
		a.judgeLoss(v, t)
		a.judgeToken(v, t)
		a.judgePauses(v, t)
		for _, other := range a.Turns[:i] {
			switch {
			case other.Name != t.Name:
			case other.Token == t.Token:
				v.find("token", "two holders have the same token: %v, and %v", other, t)
			case other.Token < t.Token:
				a.judgeOrder(v, other, t)
			default:
				a.judgeOrder(v, t, other)
			}
		}
	}
}

// concerns tells whether the deed is about the turn's entry or node, or about all names.
func (d *deed) concerns(t *turn) bool {
	aimed := d.Name == t.Name && d.Token == t.Token
	switch d.Action {
	case removeName, replaceName, moveName:
		return aimed
	case pauseName:
		return d.Name == t.Name
	case shortenLease, beginIncarnation, revokeLease:
		return aimed || d.Node == t.Node
	case removeEnvironment, restoreBackup:
		return true
	}
	return false
}

// mayHaveHit tells whether the deed may have affected the turn before a time. It has not affected a
// grant that followed it.
func (d *deed) mayHaveHit(t *turn, before int64) bool {
	return d.concerns(t) && d.Sent < before && (d.Done == forever || t.Token <= d.Revision)
}

// keepsEntry tells whether the deed only asks the holder to stop.
func (d *deed) keepsEntry() bool { return d.Action == moveName || d.Action == pauseName }

// hasEnded tells whether the turn definitely had no name any more when the deed was acknowledged.
func (d *deed) hasEnded(t *turn) bool {
	return d.concerns(t) && d.Action != shortenLease && d.Done != forever && t.From < d.Sent
}

// judgeLoss checks that a holder stops within one lease after its name was taken away.
// If its lease continues, a command also gets its grace period.
func (a *applications) judgeLoss(v *verdict, t *turn) {
	for _, d := range a.Deeds {
		allowed := leadTTL
		if d.Action != revokeLease && d.Action != beginIncarnation {
			allowed += gracePeriods[t.Kind]
		}
		if d.hasEnded(t) && t.To-d.Done > int64(allowed) {
			v.find("loss", "%v worked for %v after: %v", t, time.Duration(t.To-d.Done), d)
			return
		}
	}
}

// judgePauses checks that a name was not granted while it was paused.
func (a *applications) judgePauses(v *verdict, t *turn) {
	for _, d := range a.Deeds {
		isPause := d.Action == pauseName && d.Name == t.Name && d.Done != forever
		if isPause && t.Token > d.Revision && !a.mayBeResumed(d, t.From) {
			v.find("pause", "%v began during the pause from revision %d", t, d.Revision)
		}
	}
}

func (a *applications) mayBeResumed(pause *deed, before int64) bool {
	for _, d := range a.Deeds {
		resumes := d.Action == resumeName && d.Name == pause.Name
		if resumes && d.Sent < before && d.Done > pause.Sent {
			return true
		}
	}
	return false
}

// judgeOrder checks that the holder with the lower token had stopped when the other one began. The
// holder of a lock may work for one more lease only if its node was deleted.
func (a *applications) judgeOrder(v *verdict, first, next *turn) {
	allowed, deeds := int64(0), ""
	for _, d := range a.Deeds {
		if !d.mayHaveHit(first, next.From) {
			continue
		}
		deeds += fmt.Sprintf("; before: %v", d)
		if d.Action == revokeLease {
			allowed = int64(leadTTL)
		}
	}
	switch {
	case first.To-next.From <= allowed:
	case first.From > next.To:
		v.find("token", "the token fell: %v followed %v%s", first, next, deeds)
	default:
		v.find("overlap", "%v worked for %v after %v had begun%s", first,
			time.Duration(first.To-next.From), next, deeds)
	}
}

// judgeToken checks that the name of an undisturbed holder is registered, at the revision that is
// its token.
func (a *applications) judgeToken(v *verdict, t *turn) {
	for _, l := range a.Lookups {
		during := l.Name == t.Name && t.From < l.From && l.To < t.To
		if during && l.Revision != t.Token && !a.mayBeDisturbed(t, l.To) {
			v.find("token", "%v worked while its name had revision %d, at %v", t, l.Revision,
				time.Duration(l.To))
		}
	}
}

func (a *applications) mayBeDisturbed(t *turn, before int64) bool {
	for _, d := range a.Deeds {
		if d.mayHaveHit(t, before) && !d.keepsEntry() {
			return true
		}
	}
	return false
}
