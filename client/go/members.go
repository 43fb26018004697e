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

	mu      sync.Mutex
	given   []*givenEndpoint
	learned []*endpoint
	list    *memberList // nil without one
}

// givenEndpoint is what the lists have shown about an endpoint of the settings.
type givenEndpoint struct {
	*endpoint
	isDirect bool
	self     string // of its last list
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
	return m
}

// requiredCluster returns the identity that the endpoint must confirm, if any. Another cluster may have
// got the IP address of a former member.
func (m *members) requiredCluster(e *endpoint) string {
	if e.rank() != rankFormer || !e.book.isLiteral {
		return e.cluster
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.list == nil {
		return ""
	}
	return m.list.Cluster
}

// learn processes the list that an endpoint has sent, if any.
func (m *members) learn(from *endpoint, text string) {
	if text == "" || m.isFixed {
		return
	}
	list := parseMemberList(text)
	if list == nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if from.rank() == rankLearned && list.Cluster == from.cluster {
		m.list = list
	}
	for _, g := range m.given {
		if g.endpoint == from {
			m.learnFromGiven(g, list)
		}
	}
	m.update()
}

func (m *members) learnFromGiven(g *givenEndpoint, list *memberList) {
	if m.list != nil && m.list.Cluster != list.Cluster {
		m.forgetCluster()
	}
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

func (m *members) forgetCluster() {
	m.list = nil
	for _, g := range m.given {
		if g.isDirect {
			g.setVersion(noVersion)
		}
		g.isDirect = false
	}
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
	if len(g.among(m.list.Addresses...)) > 0 {
		g.isDirect = true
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
