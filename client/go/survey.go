package callsign

// This file decides whether a client moves. It only computes. "The cluster of a client" in
// docs/internals/clients.md specifies it.

import "time"

// goneAfter is how long the own cluster must be absent before another one takes its place.
const goneAfter = 20 * time.Second

// standing is what a survey has found at an address.
type standing int

const (
	addressSilent   standing = iota
	addressOwn               // the own cluster
	addressOther             // another cluster, which has accepted the token
	addressUnusable          // another cluster without a list or at a retired address, or a refused handshake
	addressUnasked           // this process had no file descriptor left
)

// finding is the result of a survey for one address.
type finding struct {
	endpoint     *endpoint
	ip           string // empty for a learned endpoint, and for a name without an address
	address      string // canonical, with the port
	isFamiliar   bool
	mayBeRetired bool // it is no member or proxy, and stands for no member
	standing     standing
	list         *memberList // set for addressOther
}

// survey has the evidence for one decision.
type survey struct {
	given, learned []finding
	hasOnlyNames   bool     // no given endpoint is an IP address
	ownAddresses   []string // of the last own list
}

// decision is the consequence of a survey. That of a move is its reason in the log.
type decision string

const (
	stay           decision = "stay"
	stayAndWarn    decision = "warn"
	moveWithNames  decision = "its host names have moved"
	moveAsReplaced decision = "its cluster was replaced"
	moveAsGone     decision = "its cluster is gone"
)

func withStanding(findings []finding, standings ...standing) []finding {
	matching, _ := partition(findings, func(f finding) bool { return isOneOf(standings...)(f.standing) })
	return matching
}

func hasOwn(findings []finding) bool { return len(withStanding(findings, addressOwn)) > 0 }

func countAddresses(findings []finding) int {
	addresses := map[string]bool{}
	for _, f := range findings {
		addresses[f.address] = true
	}
	return len(addresses)
}

// foreign returns the given addresses that deserve a warning.
func (s *survey) foreign() []finding { return withStanding(s.given, addressOther, addressUnusable) }

// discountRetired keeps a cluster that reuses the address of a former member from attracting the client.
func (s *survey) discountRetired() {
	if s.hasOnlyNewAddresses() {
		return
	}
	for i, f := range s.given {
		if f.standing == addressOther && f.mayBeRetired && !isOneOf(s.ownAddresses...)(f.list.Self) {
			s.given[i].standing = addressUnusable
		}
	}
}

func (s *survey) hasOnlyNewAddresses() bool {
	familiar, _ := partition(s.given, func(f finding) bool { return f.isFamiliar })
	return s.hasOnlyNames && len(familiar) == 0
}

func (s *survey) isComplete() bool {
	return len(withStanding(s.given, addressUnasked))+len(withStanding(s.learned, addressUnasked)) == 0
}

func (s *survey) hasUnfamiliarName() bool {
	for _, f := range s.given {
		if !f.endpoint.book.isLiteral && f.ip != "" && !f.isFamiliar {
			return true
		}
	}
	return false
}

// agreed returns a list of the cluster on which the given addresses agree, or nil.
func (s *survey) agreed() *memberList {
	others := withStanding(s.given, addressOther)
	if hasOwn(s.given) || 2*countAddresses(others) < countAddresses(s.given) {
		return nil
	}
	for _, f := range others {
		if f.list.Cluster != others[0].list.Cluster {
			return nil
		}
	}
	return others[0].list
}

// decide takes the length of the own cluster's absence.
func (s *survey) decide(absent time.Duration) decision {
	if len(s.foreign()) == 0 {
		return stay
	}
	other := s.agreed()
	if other == nil {
		return stayAndWarn
	}
	_, unlisted := partition(s.ownAddresses, isOneOf(other.Addresses...))
	switch {
	case s.hasOnlyNewAddresses():
		return moveWithNames
	case hasOwn(s.learned):
		return stayAndWarn
	case len(unlisted) == 0:
		return moveAsReplaced
	case absent >= goneAfter:
		return moveAsGone
	}
	return stayAndWarn
}

// absence is a time in which the given addresses agree on one cluster, and the own one does not respond.
type absence struct {
	successor   string        // empty without an absence
	since, last time.Duration // its first and its latest survey
}

// extend returns the length of the absence after a survey. hasHeard says whether the own cluster has
// responded to anything since the survey before.
func (a *absence) extend(s *survey, hasHeard bool, now time.Duration) time.Duration {
	other := s.agreed()
	if other == nil || hasOwn(s.learned) || hasHeard {
		*a = absence{}
		return 0
	}
	wasPaused := now-a.last >= goneAfter
	if wasPaused || a.successor != other.Cluster {
		*a = absence{successor: other.Cluster, since: now}
	}
	a.last = now
	return now - a.since
}
