package callsign

import (
	"net/url"
	"sync"
	"sync/atomic"
)

// noVersion asks a replica for its list.
const noVersion = "0"

// members derives the endpoints of a client from the lists that replicas send. It only computes.
// Rules 32 to 36 in docs/internals/clients.md specify it.
type members struct {
	isFixed       bool
	scheme        string // of learned endpoints
	hasToken      bool
	insecureToken bool
	onChange      func(*roster) // called with the mutex, so changes arrive in order
	roster        atomic.Pointer[roster]
	era           atomic.Pointer[era]

	mu      sync.Mutex
	given   []*givenEndpoint
	learned []*endpoint
	list    *memberList // the last one from a direct or learned endpoint; nil without one
	lastOwn *memberList // the last one from any endpoint
}

// givenEndpoint is what the lists have shown about an endpoint of the settings.
type givenEndpoint struct {
	*endpoint
	isDirect bool
	self     string   // the member that it last led to
	familiar []string // its addresses when it was last known to lead to the own cluster
}

func newMembers(given []*endpoint, cfg Config, onChange func(*roster)) *members {
	m := &members{
		isFixed: cfg.FixedEndpoints, scheme: "http", onChange: onChange,
		hasToken: cfg.Token != "" || cfg.TokenFile != "", insecureToken: cfg.InsecureToken,
	}
	version := noVersion
	if m.isFixed {
		version = ""
	}
	for _, e := range given {
		e.setVersion(version)
		m.given = append(m.given, &givenEndpoint{endpoint: e})
		if e.isSecure {
			m.scheme = "https"
		}
	}
	m.roster.Store(&roster{all: given, given: len(given)})
	m.era.Store(newEra(0))
	return m
}

// names returns the given endpoints that have a host name.
func (m *members) names() []*givenEndpoint {
	_, names := partition(m.given, func(g *givenEndpoint) bool { return g.book.isLiteral })
	return names
}

// learn processes a list, unless it is of another cluster. The first one names the own cluster.
func (m *members) learn(from *endpoint, list *memberList) (isOwn bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	present := m.era.Load()
	if present.identity() == "" {
		present.cluster.Store(&list.Cluster)
		for _, g := range m.given {
			g.familiar = g.resolved()
		}
	}
	if list.Cluster != present.identity() {
		return false
	}
	m.record(from, list)
	m.update()
	return true
}

func (m *members) record(from *endpoint, list *memberList) {
	if from.rank() == rankLearned {
		m.list = list
		m.lastOwn = list
	}
	for _, g := range m.given {
		if g.endpoint == from {
			m.learnFromGiven(g, list)
			m.lastOwn = list
		}
	}
}

func (m *members) learnFromGiven(g *givenEndpoint, list *memberList) {
	// Behind address translation, only the earlier lists show that a removed member is direct.
	wasRemoved := g.isDirect && list.Self == ""
	isListed := len(g.among(list.Addresses...)) > 0
	g.isDirect = wasRemoved || isListed || len(g.among(list.Local)) > 0
	g.self = list.Self
	g.setVersion(list.Version)
	if g.isDirect {
		m.list = list
	}
}

// planSurvey returns a survey in which all addresses are still silent. The client has an own cluster.
func (m *members) planSurvey() *survey {
	m.mu.Lock()
	defer m.mu.Unlock()
	names := m.names()
	s := &survey{hasOnlyNames: len(names) == len(m.given), ownAddresses: m.lastOwn.Addresses}
	familiar := append([]string{}, s.ownAddresses...)
	for _, g := range names {
		// An address that the name has lost may have been the only one of the own cluster.
		if _, lost := partition(g.familiar, isOneOf(g.resolved()...)); len(lost) == 0 {
			familiar = append(familiar, g.familiar...)
		}
	}
	isListed := isOneOf(s.ownAddresses...)
	for _, g := range m.given {
		isProxy := !g.isDirect && *g.version.Load() != noVersion
		ips := g.book.known()
		if len(ips) == 0 {
			s.given = append(s.given, finding{endpoint: g.endpoint, address: g.address})
		}
		for _, ip := range ips {
			f := finding{endpoint: g.endpoint, ip: ip, address: g.addressAt(ip)}
			f.isFamiliar = isOneOf(familiar...)(f.address)
			isMember := isListed(f.address) || isListed(canonicalAddress(g.address))
			isOldRecord := len(ips) > 1 && f.isFamiliar
			standsForMember := isListed(g.self) && !isOldRecord
			f.mayBeRetired = m.list != nil && !isMember && !isProxy && !standsForMember
			s.given = append(s.given, f)
		}
	}
	for _, e := range m.learned {
		s.learned = append(s.learned, finding{endpoint: e, address: e.address})
	}
	return s
}

// noteFamiliar records the addresses of the names that still lead to the own cluster.
func (m *members) noteFamiliar(s *survey) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, g := range m.names() {
		findings, _ := partition(s.given, func(f finding) bool { return f.endpoint == g.endpoint })
		if !hasOwn(findings) {
			continue
		}
		g.familiar = nil
		for _, f := range findings {
			// Otherwise a name whose records are replaced one by one would never have moved.
			if f.isFamiliar || f.standing == addressOwn || f.standing == addressSilent {
				g.familiar = append(g.familiar, f.address)
			}
		}
	}
}

// move forgets the own cluster, and begins an era in the one on which the given addresses agree.
func (m *members) move(s *survey, next *era) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.list = nil
	for _, g := range m.given {
		g.setVersion(noVersion)
		g.isDirect = false
		g.self = ""
		g.familiar = g.resolved()
	}
	for _, f := range withStanding(s.given, addressOther) {
		m.record(f.endpoint, f.list)
	}
	m.update()
	next.cluster.Store(&m.lastOwn.Cluster)
	m.era.Store(next)
}

// review applies the list again, because a given host name may now resolve to other addresses.
func (m *members) review() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.update()
}

// update makes the endpoints agree with the list.
func (m *members) update() {
	hasChanged := m.replaceLearned(m.wantedEndpoints())
	var current, former []*endpoint
	for _, g := range m.given {
		r := m.classify(g)
		if g.setRank(r) {
			hasChanged = true
		}
		if g.isDirect {
			g.setVersion(m.list.Version)
		}
		if r == rankGiven {
			current = append(current, g.endpoint)
		} else {
			former = append(former, g.endpoint)
		}
	}
	if !hasChanged {
		return
	}
	next := &roster{all: current, given: len(current), learned: len(m.learned)}
	next.all = append(next.all, m.learned...)
	next.all = append(next.all, former...)
	m.onChange(next) // first, so that a call that sees this roster also finds it in the home
	m.roster.Store(next)
}

// classify returns the rank of a given endpoint. A listed one is direct, even if it was never used.
func (m *members) classify(g *givenEndpoint) rank {
	if m.list == nil {
		return rankGiven
	}
	if listed := g.among(m.list.Addresses...); len(listed) > 0 {
		g.self = listed[0]
		// A later list may have shown that it has become a proxy.
		g.isDirect = g.isDirect || len(g.among(m.lastOwn.Addresses...)) > 0
		return rankGiven
	}
	if g.isDirect && !isOneOf(m.list.Addresses...)(g.self) {
		return rankFormer
	}
	return rankGiven
}

func (m *members) replaceLearned(wanted []*endpoint) (hasChanged bool) {
	kept, dropped := partition(m.learned, isOneOf(wanted...))
	for _, e := range dropped {
		e.setRank(rankDropped)
	}
	for _, e := range wanted {
		e.setRank(rankLearned)
		e.setVersion(m.list.Version)
	}
	m.learned = reshuffled(kept, wanted)
	return len(dropped) > 0 || len(kept) < len(wanted)
}

// wantedEndpoints returns an endpoint for each member that may be used, and has no given one.
func (m *members) wantedEndpoints() []*endpoint {
	if m.list == nil {
		return nil
	}
	var covered []string
	for _, g := range m.given {
		// A name for several members stands for none of them.
		if addresses := g.among(m.list.Addresses...); len(addresses) == 1 {
			covered = append(covered, addresses[0])
		}
		covered = append(covered, canonicalAddress(g.address))
	}
	var wanted []*endpoint
	for _, address := range m.list.Addresses {
		if isOneOf(covered...)(address) {
			continue
		}
		covered = append(covered, address)
		e := m.endpointFor(address)
		isForbidden := e.isLoopbackOnly && e.book.isLiteral && e.isRemote() // the dialer checks host names
		if !isForbidden {
			wanted = append(wanted, e)
		}
	}
	return wanted
}

// endpointFor returns the learned endpoint of a member, or else a new one.
func (m *members) endpointFor(address string) *endpoint {
	isLoopbackOnly := m.mustStayOnLoopback()
	for _, e := range m.learned {
		if e.address == address && e.cluster == m.list.Cluster && e.isLoopbackOnly == isLoopbackOnly {
			return e
		}
	}
	e := newEndpoint(&url.URL{Scheme: m.scheme, Host: address})
	e.cluster = m.list.Cluster
	e.isLoopbackOnly = isLoopbackOnly
	return e
}

// mustStayOnLoopback reports whether a remote member would expose the token more than the settings do.
func (m *members) mustStayOnLoopback() bool {
	if !m.hasToken || m.scheme == "https" {
		return false
	}
	for _, g := range m.given {
		if m.insecureToken && g.isRemote() {
			return false
		}
	}
	return true
}
