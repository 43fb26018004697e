package main

import (
	"fmt"
	"time"
)

// Judges `callsign health --lock` and /metrics/locks by the holders' logs. A sample is judged only
// if one command has printed lines both before and after it, and so held the lock all the time. A
// slow machine therefore causes fewer judged samples, but no finding.

// stage is what the logs prove about the whole time of a sample.
type stage string

const (
	unproven stage = ""
	// A checked holder had not taken its first step, so its check could not pass.
	notStarted stage = "starting"
	// The cluster had asked the holder to stop, and its command still ran: before the script's
	// pause began, or later.
	stopsForMove  stage = "moved"
	stopsForPause stage = "paused"
	// A holder without a check worked, and no script had moved or paused it.
	undisturbed stage = "working"
	// A checked holder worked, and `move` had said so. Its own check may stop it at any time.
	started stage = "started"
)

var provenStages = []stage{notStarted, stopsForMove, stopsForPause, undisturbed, started}

// conditions counts the samples that agree with the logs, by their stage.
type conditions struct {
	probes  map[string]int
	scrapes map[string]int
	holders int // scrapes that had the token of the holder
}

func (a *applications) judgeConditions(v *verdict) *conditions {
	c := &conditions{probes: map[string]int{}, scrapes: map[string]int{}}
	for _, s := range a.Scripts {
		for _, p := range s.Probes {
			a.judgeProbe(v, c, s, p)
		}
		for _, m := range s.Scrapes {
			a.judgeScrape(v, c, s, m)
		}
	}
	return c
}

// holderDuring returns nil if the logs prove no holder.
func (s *script) holderDuring(sample span) *tenure {
	for _, t := range s.Tenures {
		if t.From < sample.From && sample.To < t.To {
			return t
		}
	}
	return nil
}

func (s *script) stageDuring(t *tenure, sample span) stage {
	isChecked := s.Standby.Checked && t.Host == s.standbyHost()
	began := s.firstStep(t.Token)
	_, successor := s.successor()
	isMovedHere := s.Move.Status == 0 && successor == t.Token && s.Move.To < sample.From
	switch {
	case t.Asked < sample.From && t.Asked < s.Pause.From:
		return stopsForMove
	case t.Asked < sample.From:
		return stopsForPause
	case isChecked && sample.To < began:
		return notStarted
	case !isChecked && began < sample.From && sample.To < s.Move.From:
		return undisturbed
	case isChecked && began < sample.From && isMovedHere && sample.To < s.Pause.From:
		return started
	}
	return unproven
}

// mayHaveLost tells whether a restore or the removal of the environment may have taken the lock
// from the holder, which then works until it learns of that.
func (a *applications) mayHaveLost(t *tenure, sample span) bool {
	for _, d := range a.Deeds {
		hitsAll := d.Action == restoreBackup || d.Action == removeEnvironment
		if hitsAll && d.mayHaveHit(&turn{Token: t.Token}, sample.To) {
			return true
		}
	}
	return false
}

func (t *tenure) during(sample span) string {
	return fmt.Sprintf("from %v to %v, token %d on %s", time.Duration(sample.From),
		time.Duration(sample.To), t.Token, t.Host)
}

// compare calls a condition neither right nor wrong if it may hide the stage, as no_quorum does.
func (proven stage) compare(condition string) (isRight, isWrong bool) {
	switch proven {
	case notStarted:
		return condition == "starting", condition == "running"
	case stopsForMove, stopsForPause:
		return condition == "stopping", condition == "running" || condition == "starting"
	case undisturbed:
		return condition == "running", condition == "starting" || condition == "stopping"
	case started:
		return condition == "running", condition == "starting"
	}
	return false, false
}

func (p probe) condition() string {
	if p.Health == "ok" || p.Health == "no_standby" {
		return "running"
	}
	return p.Health
}

func (a *applications) judgeProbe(v *verdict, c *conditions, s *script, p probe) {
	t := s.holderDuring(p.span)
	if t == nil {
		return
	}
	proven := s.stageDuring(t, p.span)
	isRight, isWrong := proven.compare(p.condition())
	if isRight {
		c.probes[string(proven)]++
	}
	if isWrong && !a.mayHaveLost(t, p.span) {
		v.find("lock-health", "%s was %s, but health said %s", t.during(p.span), proven, p.Health)
	}
}

func (a *applications) judgeScrape(v *verdict, c *conditions, s *script, m scrape) {
	t := s.holderDuring(m.span)
	if t == nil {
		return
	}
	if m.Holder == t.Token {
		c.holders++
	} else if !a.mayHaveLost(t, m.span) {
		v.find("lock-holder", "%s ran, but callsign_lock_holder was %d", t.during(m.span), m.Holder)
	}
	proven := s.stageDuring(t, m.span)
	isRight, isWrong := proven.compare(m.Condition)
	if isRight {
		c.scrapes[string(proven)]++
	}
	if isWrong && !a.mayHaveLost(t, m.span) {
		v.find("lock-condition", "%s was %s, but callsign_lock_condition said %s", t.during(m.span),
			proven, m.Condition)
	}
}

// missing returns what still has to be judged, so that a pass proves something.
func (c *conditions) missing() []string {
	var missing []string
	for _, proven := range provenStages {
		if c.probes[string(proven)] == 0 {
			missing = append(missing, fmt.Sprintf("right health of a %s holder", proven))
		}
		if c.scrapes[string(proven)] == 0 {
			missing = append(missing, fmt.Sprintf("right metrics of a %s holder", proven))
		}
	}
	if c.holders == 0 {
		missing = append(missing, "right callsign_lock_holder")
	}
	return missing
}

func (c *conditions) summary() string {
	return fmt.Sprintf(" health_judged=%s metrics_judged=%s holders_judged=%d", sumCounts(c.probes),
		sumCounts(c.scrapes), c.holders)
}
