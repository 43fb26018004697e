package callsign

import (
	"math/rand/v2"
	"net"
	"net/url"
	"slices"
	"sync/atomic"
	"time"
)

// headStartsTotal is shared by the endpoints that may be unreachable. It is as short as the first pause
// between two rounds, but lets a near replica respond before the next one gets a copy of the request.
const headStartsTotal = 40 * time.Millisecond

// rank orders the endpoints. Only those of rankGiven are expected to be reachable.
type rank int32

const (
	rankGiven   rank = iota // in the settings
	rankLearned             // in the list of members
	rankFormer              // in the settings, but no member any longer
	rankDropped             // in an earlier list; only running attempts still use it
)

// endpoint is an address to which the client sends requests.
type endpoint struct {
	target
	name           string // for messages
	book           *addressBook
	cluster        string // the identity that a learned endpoint must have; empty for a given one
	isLoopbackOnly bool   // a learned host name must not lead the token off this machine

	currentRank  atomic.Int32
	version      atomic.Pointer[string] // for Callsign-Members; empty if the endpoints are fixed
	hasResponded atomic.Bool            // to the attempt that ended last
	hasAccepted  atomic.Bool            // the latest TCP connection
}

func newEndpoint(u *url.URL) *endpoint {
	to := newTarget(u)
	return &endpoint{target: to, name: u.Scheme + "://" + u.Host, book: newAddressBook(to)}
}

func (e *endpoint) rank() rank { return rank(e.currentRank.Load()) }

func (e *endpoint) setRank(r rank) (hasChanged bool) { return e.currentRank.Swap(int32(r)) != int32(r) }

func (e *endpoint) setVersion(version string) { e.version.Store(&version) }

func (e *endpoint) isLearned() bool { return e.cluster != "" }

func (e *endpoint) hasLeft() bool { return e.rank() >= rankFormer }

// isDoubtful reports whether nothing suggests that the endpoint can be reached.
func (e *endpoint) isDoubtful() bool { return e.rank() != rankGiven && !e.hasResponded.Load() }

func (e *endpoint) addressAt(ip string) string {
	return canonicalAddress(net.JoinHostPort(ip, e.book.port))
}

// resolved returns the canonical addresses to which the endpoint resolves.
func (e *endpoint) resolved() (addresses []string) {
	for _, ip := range e.book.known() {
		addresses = append(addresses, e.addressAt(ip))
	}
	return addresses
}

// copyAt returns a copy for a survey, which asks for a list. It connects only to ip, unless that is empty.
func (e *endpoint) copyAt(ip string) *endpoint {
	c := &endpoint{target: e.target, book: e.book, isLoopbackOnly: e.isLoopbackOnly}
	if ip != "" {
		c.book = newAddressBook(target{address: e.addressAt(ip)})
	}
	c.setVersion(noVersion)
	return c
}

// among returns the canonical addresses that are that of the endpoint, or to which it resolves.
func (e *endpoint) among(addresses ...string) []string {
	own := append(e.resolved(), canonicalAddress(e.address))
	matching, _ := partition(addresses, isOneOf(own...))
	return matching
}

// isRemote reports whether the endpoint is known to have an address outside of loopback.
func (e *endpoint) isRemote() bool {
	for _, ip := range e.book.known() {
		if !isLocal(net.ParseIP(ip)) {
			return true
		}
	}
	return false
}

// roster has the endpoints of a client at one time. It is replaced, never modified.
type roster struct {
	all            []*endpoint // by rank; the learned ones in a random order
	given, learned int         // how many have these ranks
}

// from returns all endpoints in the order for a request that prefers first.
func (r *roster) from(first *endpoint) []*endpoint {
	at := indexOf(r.all, first)
	if at <= 0 {
		return r.all
	}
	if at >= r.given {
		return withFirst(r.all, first)
	}
	order := make([]*endpoint, 0, len(r.all))
	order = append(order, r.all[at:r.given]...)
	order = append(order, r.all[:at]...)
	return append(order, r.all[r.given:]...)
}

// share divides a time among the endpoints that may be unreachable.
func (r *roster) share(total time.Duration) time.Duration {
	if len(r.all) == r.given {
		return total
	}
	return total / time.Duration(len(r.all)-r.given)
}

// successor returns the endpoint that takes over from a failed one. order is sorted by rank.
func successor(order []*endpoint, failed *endpoint) *endpoint {
	next := order[(indexOf(order, failed)+1)%len(order)]
	if next.hasLeft() {
		return order[0]
	}
	return next
}

// indexOf returns -1 if order lacks the endpoint.
func indexOf(order []*endpoint, wanted *endpoint) int {
	for i, e := range order {
		if e == wanted {
			return i
		}
	}
	return -1
}

// withFirst returns a copy of order that begins with the given endpoint.
func withFirst(order []*endpoint, first *endpoint) []*endpoint {
	result := append(make([]*endpoint, 0, len(order)), first)
	for _, e := range order {
		if e != first {
			result = append(result, e)
		}
	}
	return result
}

// reshuffled returns the wanted endpoints. Those of order keep their sequence, and the others get random
// places.
func reshuffled(order, wanted []*endpoint) []*endpoint {
	result, _ := partition(order, isOneOf(wanted...))
	_, added := partition(wanted, isOneOf(order...))
	for _, e := range added {
		result = slices.Insert(result, rand.IntN(len(result)+1), e)
	}
	return result
}
