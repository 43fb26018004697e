package main

import (
	"context"
	"fmt"
	"strings"
	"time"
)

// With --locks there are only candidates and their operator. The other clients are left out, because
// their judges cannot follow a restore.

// After the faults, each candidate needs a turn, and may first wait for some leases.
const progressMax = 60 * time.Second

func (r *run) lockPhases(ctx context.Context, kinds []*fault) error {
	a := r.newApplications()
	r.end.Applications = a
	working, rest := context.WithCancel(ctx)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		a.runAll(working)
	}()
	r.strikeAndHeal(ctx, kinds)
	if r.plant == noPlant {
		a.awaitProgress(ctx)
	}
	rest()
	<-ended
	var err error
	r.end.Revision, err = r.watcher.awaitEqual(ctx, equalMax)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err != nil {
		r.find("liveness", "%v", err)
	}
	return nil
}

// awaitProgress waits until nothing is missing, and reports what still is after progressMax.
func (a *applications) awaitProgress(ctx context.Context) {
	a.mu.Lock()
	a.healed = a.run.history.now()
	a.mu.Unlock()
	for wait(ctx, appPause) {
		missing := append(a.missing(), a.missingStatuses()...)
		if len(missing) == 0 {
			a.run.note("all candidates have led")
			return
		}
		if a.run.history.now()-a.healed > int64(progressMax) {
			a.run.find("progress", "%v after the faults, there was no %s", progressMax,
				strings.Join(missing, ", no "))
			return
		}
	}
}

// missing returns the turns and deeds that the run still needs. Candidates are served in order, so
// each has to lead after the faults.
func (a *applications) missing() (missing []string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	led := map[string]bool{}
	for _, t := range a.Turns {
		if isLockName(t.Name) && t.From > a.healed {
			led[t.Kind] = true
		}
	}
	for _, name := range lockNames {
		if a.isStuck(name) {
			missing = append(missing, "new holder of "+name)
		}
	}
	if a.hasSteeredName() && a.isStuck(steeredName) {
		missing = append(missing, "new holder of "+steeredName)
	}
	for _, c := range a.candidates {
		if !led[c.kind] {
			missing = append(missing, "turn of "+c.kind)
		}
	}
	for _, what := range a.missingActions() {
		missing = append(missing, string(what)+" by the operator")
	}
	if a.hasReportedName() && len(missing) == 0 {
		missing = a.judgeRecords(&verdict{}).missing(a.reporting)
	}
	return missing
}

func (a *applications) missingStatuses() []string {
	if !a.hasScripts() {
		return nil
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	missing := a.judgeScripts(&verdict{}).missing()
	if a.hasDrains() {
		missing = append(missing, a.missingOfDrains()...)
	}
	return append(missing, a.judgeConditions(&verdict{}).missing()...)
}

func isLockName(name string) bool {
	return name != steeredName && name != reportedName && name != drainedName
}

// missingActions returns those that have not succeeded yet. To be called with mu held.
func (a *applications) missingActions() []action {
	seen := map[action]bool{}
	for _, d := range a.Deeds {
		if d.Done != forever && isLockName(d.Name) {
			seen[d.Action] = true
		}
	}
	var missing []action
	for _, what := range lockActions {
		if !seen[what] {
			missing = append(missing, what)
		}
		seen[what] = true
	}
	return missing
}

func (a *applications) summary() string {
	turns, deeds := map[string]int{}, map[string]int{}
	for _, t := range a.Turns {
		turns[t.Kind]++
	}
	for _, d := range a.Deeds {
		deeds[string(d.Action)]++
	}
	return fmt.Sprintf(" turns=%d%s deeds=%d%s", len(a.Turns), listCounts(turns), len(a.Deeds),
		listCounts(deeds)) + a.judgeRecords(&verdict{}).summary() + a.judgeScripts(&verdict{}).summary() +
		a.judgeConditions(&verdict{}).summary() + a.judgeDrains(&verdict{}).summary()
}
