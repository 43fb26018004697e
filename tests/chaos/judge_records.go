package main

import (
	"fmt"
	"strings"
	"time"
)

// Compares the records with what the holders did. Each bound follows from the order of two events,
// so a slow machine makes the comparison less sharp, but never wrong.
//
//   - A gap begins no later than the hang, the release or the last_alive of the last holder that
//     worked. If that holder has reported, the gap also begins before its lead returned or its run
//     exited. A lunatic guest cannot observe that moment.
//   - A gap lasts until the next grant or, with a health check, until the first step of work.
//   - The outcome is what the holder did, and a failure has its type but not its text. A cause
//     blames an operator only if one has acted.

const (
	// A gap is computed from several times, each cut to milliseconds.
	roundingMax = int64(5 * time.Millisecond)
	// The text of each planned failure, which no client may send.
	secretText = "secret"

	afterHang  = "after-hang"
	acrossIdle = "across-idle"
	slowStart  = "slow-start"
)

// failureTypes has the kinds of holders that print how they end, each with a part of the reason
// for its planned failure.
var failureTypes = map[string]string{
	"run": "status 9", "slow-run": "status 9", checkedKind: "status 9",
	"go-lead": "plannedError", "python-lead": "PlannedError", "c-reporter": "planned",
	"erlang-singleton": "planned", lunaticReporter: "process died",
}

// withoutSuccess has the clients that cannot tell finished work from work that was shut down.
var withoutSuccess = map[string]bool{"c-reporter": true, "erlang-singleton": true,
	lunaticReporter: true}

// causingActions has the causes that blame an operator.
var causingActions = map[string]action{"node_deleted": revokeLease, "replaced": replaceName,
	"removed": removeName, "moved": moveName, "paused": pauseName}

// tally counts each holder once for each label, however many readings have it.
type tally map[string]map[string]bool

func (t tally) add(label, holder string) (isNew bool) {
	if t[label] == nil {
		t[label] = map[string]bool{}
	}
	isNew = !t[label][holder]
	t[label][holder] = true
	return isNew
}

func (t tally) String() string {
	counts := map[string]int{}
	for label, holders := range t {
		counts[label] = len(holders)
	}
	return listCounts(counts)
}

// comparison is one pass over all readings.
type comparison struct {
	*applications
	v        *verdict
	gaps     tally // by the kind of the holder before the gap, and by incident
	ends     tally // by kind
	conducts tally // the same ends, by conduct
	found    tally
}

func (a *applications) judgeRecords(v *verdict) *comparison {
	c := &comparison{a, v, tally{}, tally{}, tally{}, tally{}}
	for _, r := range a.Readings {
		for i, h := range r.Holders {
			c.judgeGap(r, i)
			c.judgeEnd(r, h)
		}
	}
	return c
}

// accountOf returns an account without a kind if the holder does not print how it ends, or has
// printed nothing.
func (c *comparison) accountOf(name string, h row) account {
	if holder := c.Accounts[accountKey(name, h.Token)]; holder != nil {
		if _, reports := failureTypes[holder.Kind]; reports {
			return *holder
		}
	}
	return account{Began: forever, Over: forever}
}

func (c *comparison) find(kind, name string, h row, text string) {
	if c.found.add(kind, accountKey(name, h.Token)) {
		holder := c.accountOf(name, h)
		c.v.find(kind, "token %d of %s (%s %s; cause %q, outcome %q, reason %q): %s", h.Token, name,
			holder.Kind, holder.Conduct, h.Cause, h.Outcome, h.Reason, text)
	}
}

// --- Gaps -----------------------------------------------------------------------

func (c *comparison) timeOf(t time.Time) int64 { return t.UnixNano() - c.Epoch }

func (c *comparison) slack() int64 { return roundingMax + 2*c.Drift }

// hasTrueTimes is false if a leader with a wrong clock has written a part of the row.
func (c *comparison) hasTrueTimes(r reading, h row) bool {
	for _, t := range []time.Time{h.Start, h.End, h.LastAlive} {
		if !t.IsZero() && (c.timeOf(t) < 0 || c.timeOf(t) > r.At+c.slack()) {
			return false
		}
	}
	return true
}

// endOfWork returns the latest time at which the record may let the work of a holder end. Without a
// report, that is its last message, which the network can delay beyond any event of the holder.
func (c *comparison) endOfWork(h row, holder account) int64 {
	end := c.timeOf(h.End)
	if !h.LastAlive.IsZero() {
		end = earlier(end, c.timeOf(h.LastAlive))
	}
	if h.Outcome != "" {
		end = earlier(end, holder.Over)
	}
	return end
}

// lastWorkBefore returns the latest time at which the gap before a row may begin, and the labels
// under which it counts.
func (c *comparison) lastWorkBefore(r reading, index int) (at int64, labels []string, known bool) {
	for i := index - 1; i >= 0; i-- {
		h := r.Holders[i]
		if h.End.IsZero() || !c.hasTrueTimes(r, h) {
			break
		}
		holder := c.accountOf(r.Name, h)
		if holder.Conduct == idles && h.Count == 0 {
			labels = append(labels, acrossIdle)
			continue
		}
		end := c.endOfWork(h, holder)
		at = later(at, end)
		if h.Start.IsZero() || end >= c.timeOf(h.Start) {
			return at, append(labels, labelsOfGap(h, holder)...), true
		}
		// This standby has been silent since before its grant.
	}
	return 0, nil, false
}

func labelsOfGap(before row, holder account) []string {
	switch {
	case holder.Kind == "" || before.Outcome == "":
		return []string{"unreported"}
	case holder.Conduct == hangs:
		return []string{holder.Kind, afterHang}
	}
	return []string{holder.Kind}
}

func (c *comparison) judgeGap(r reading, index int) {
	h := r.Holders[index]
	if h.GapMs == nil {
		return
	}
	holder := c.accountOf(r.Name, h)
	if holder.Conduct == idles {
		c.find("gap", r.Name, h, "it has ended a gap, but never worked")
		return
	}
	from, labels, known := c.lastWorkBefore(r, index)
	if !known || h.Start.IsZero() || !c.hasTrueTimes(r, h) {
		return
	}
	// Without a health check, a holder counts as working from its grant.
	to := c.timeOf(h.Start)
	if holder.Kind == checkedKind {
		to = holder.Began
		labels = append(labels, slowStart)
	}
	for _, label := range labels {
		c.gaps.add(label, accountKey(r.Name, h.Token))
	}
	gap := time.Duration(*h.GapMs) * time.Millisecond
	if int64(gap)+c.slack() < to-from {
		c.find("gap", r.Name, h, fmt.Sprintf("its gap is %v, but there was no work for %v from %v %v",
			gap, time.Duration(to-from), time.Duration(from), labels))
	}
}

// --- Ends -----------------------------------------------------------------------

func (c *comparison) judgeEnd(r reading, h row) {
	name := r.Name
	if h.End.IsZero() || h.Start.IsZero() {
		return
	}
	holder := c.accountOf(name, h)
	// Other holders may delete their own nodes, but none replaces itself.
	if (holder.Kind != "" || h.Cause == "replaced") && !c.hasDeedFor(name, h) {
		c.find("end", name, h, "no operator has done that")
	}
	if holder.Kind == "" {
		return
	}
	switch {
	case strings.Contains(h.Reason, secretText):
		c.find("end", name, h, "the reason has the text of the error")
	case h.Bad != isBad(h):
		c.find("end", name, h, fmt.Sprint("bad is ", h.Bad))
	case h.Outcome == "" && c.hasTrueTimes(r, h) && c.hasObeyed(h):
		c.find("end", name, h, "the holder has released the lock without an outcome")
	case isExpected(h, holder):
		c.ends.add(holder.Kind, accountKey(name, h.Token))
		if holder.Conduct != "" {
			c.conducts.add(string(holder.Conduct), accountKey(name, h.Token))
		}
	case !mayBeOvertaken(h, holder):
		c.find("end", name, h, "the holder has ended otherwise")
	}
}

func (c *comparison) hasDeedFor(name string, h row) bool {
	needed, blames := causingActions[h.Cause]
	if !blames {
		return true
	}
	for _, d := range c.Deeds {
		hitsName := d.Name == name || needed == revokeLease
		hitsNode := d.Node == h.Node || needed == pauseName
		if d.Action == needed && hitsName && hitsNode {
			return true
		}
	}
	return false
}

// hasObeyed tells whether a holder that was asked to stop has definitely released its lock itself.
// Work begins only with half of the lease left, so an earlier end is no expiry.
func (c *comparison) hasObeyed(h row) bool {
	wasAsked := h.Cause == "moved" || h.Cause == "paused"
	if !wasAsked || h.Bad || h.End.Sub(h.Start) > leadTTL/3 {
		return false
	}
	for _, d := range c.Deeds {
		mayEnd := d.Action == restoreBackup || d.Action == removeEnvironment ||
			(d.Node == h.Node && !d.keepsEntry())
		if mayEnd && d.Sent < c.timeOf(h.End)+c.slack() && d.Done > c.timeOf(h.Start)-c.slack() {
			return false
		}
	}
	return true
}

func isBad(h row) bool {
	lostLease := h.Cause == "lease_expired" || h.Cause == "new_incarnation" || !h.LastAlive.IsZero()
	return lostLease || h.Outcome == "failed"
}

func (h row) failedWith(part string) bool {
	return h.Outcome == "failed" && strings.Contains(h.Reason, part)
}

// isExpected tells whether the row says exactly what the holder did.
func isExpected(h row, holder account) bool {
	switch holder.Conduct {
	case succeeds:
		if withoutSuccess[holder.Kind] {
			return h.Outcome == "stopped"
		}
		return h.Outcome == "succeeded"
	case fails:
		return h.failedWith(failureTypes[holder.Kind])
	case hangs, idles:
		return h.failedWith("health")
	case cancels:
		return h.Outcome == "stopped"
	}
	return h.Outcome == "stopped" && h.Cause != "released"
}

// mayBeOvertaken tells whether the row has an event that can come before the holder's own end
// without its knowledge. Such an end does not count as compared.
func mayBeOvertaken(h row, holder account) bool {
	wasTaken := h.Cause != "released"
	switch h.Outcome {
	case "", "stopped":
		return wasTaken
	case "failed":
		wasKilled := wasTaken && strings.HasSuffix(holder.Kind, "run") && h.failedWith("killed")
		wasSlow := holder.Kind == checkedKind && h.failedWith("health")
		hasLapsed := h.failedWith("lease") || h.failedWith("lost contact")
		return wasKilled || wasSlow || hasLapsed
	}
	return false
}

// --- Coverage -------------------------------------------------------------------

// missing returns what still has to be compared, so that a pass proves something.
func (c *comparison) missing(reporters []*candidate) []string {
	var missing []string
	need := func(counted tally, what, label string) {
		if len(counted[label]) == 0 {
			missing = append(missing, fmt.Sprintf("%s to compare (%s)", what, label))
		}
	}
	for _, reporter := range reporters {
		need(c.gaps, "gap", reporter.kind)
		need(c.ends, "end", reporter.kind)
	}
	for _, incident := range []string{afterHang, acrossIdle, slowStart} {
		need(c.gaps, "gap", incident)
	}
	for _, how := range []conduct{succeeds, fails, hangs, idles} {
		need(c.conducts, "end", string(how))
	}
	return missing
}

func (c *comparison) summary() string {
	return fmt.Sprintf(" gaps_compared%v ends_compared%v%v", c.gaps, c.ends, c.conducts)
}
