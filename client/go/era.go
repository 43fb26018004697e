package callsign

import (
	"context"
	"errors"
	"net/http"
	"sync/atomic"
	"time"
)

var (
	errOtherCluster = errors.New("the address leads to another cluster")
	errUnconfirmed  = errors.New("not from a member of this cluster")
	errMoved        = errors.New("the client has moved to another cluster")
	errFormerLock   = errors.New("the lock was lost when the client moved to another cluster")
)

// era is the time for which a client works in one cluster. A move ends it, and with it all that the
// client has got from that cluster.
type era struct {
	cluster   atomic.Pointer[string] // the identity; set once, by the first list
	movedAt   time.Duration          // on leaseClock; 0 for the first era
	isOver    atomic.Bool            // set before the holders are stopped
	isOrdered atomic.Bool            // a response has shown that the cluster applies the floor of the writer
	replaced  context.Context        // ends when they are stopped, and the next era has begun
	replace   context.CancelFunc
}

func newEra(movedAt time.Duration) *era {
	e := &era{movedAt: movedAt}
	e.replaced, e.replace = context.WithCancel(context.Background())
	return e
}

// identity returns that of the own cluster. It is empty before the first list.
func (e *era) identity() string {
	if cluster := e.cluster.Load(); cluster != nil {
		return *cluster
	}
	return ""
}

// permitsWork reports whether the holders in the former cluster have had their time to stop.
func (e *era) permitsWork(now, ttl time.Duration) bool {
	isQuiet := e.movedAt != 0 && now < e.movedAt+ttl
	return !isQuiet && !e.isOver.Load()
}

// era returns the present era. It waits for the end of a move, so the caller must hold no mutex.
func (t *transport) era() *era {
	for {
		e := t.members.era.Load()
		if !e.isOver.Load() {
			return e
		}
		<-e.replaced.Done()
	}
}

// naming is how a request names its cluster.
type naming struct {
	cluster     string // empty if it names none
	isParameter bool   // then the response must repeat it; otherwise it is a header
}

// checkOrigin returns an error if a response does not count. Otherwise it processes its list.
func (t *transport) checkOrigin(e *endpoint, sentIn *era, named naming, resp *http.Response) error {
	switch {
	case sentIn.isOver.Load():
		return errMoved
	case named.cluster != "" && resp.StatusCode == http.StatusMisdirectedRequest:
		t.surveyor.suspect(e)
		return errOtherCluster
	case named.isParameter && resp.Header.Get("Callsign-Cluster") != named.cluster:
		t.surveyor.suspect(e)
		return errUnconfirmed
	}
	return t.learn(e, resp.Header.Get("Callsign-Members"))
}

// learn processes the list that an endpoint has sent, if any. That of another cluster is an error.
func (t *transport) learn(from *endpoint, text string) error {
	if text == "" || t.members.isFixed {
		return nil
	}
	list := parseMemberList(text)
	if list == nil {
		return nil
	}
	if isOwn := t.members.learn(from, list); !isOwn {
		t.surveyor.suspect(from)
		return errOtherCluster
	}
	t.surveyor.begin()
	return nil
}
