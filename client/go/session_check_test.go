package callsign_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"callsign.example/callsign"
	"callsign.example/callsign/callsigntest"
)

// checkedSession is a session whose lookups can be held or refused.
type checkedSession struct {
	*callsign.Session
	t       *testing.T
	box     *callsigntest.Sandbox
	other   *callsign.Client
	lost    chan string
	lookups atomic.Int32
	// onLookup, if set, gets the next lookup, and a handler that passes it to the replica.
	onLookup atomic.Pointer[func(replica http.Handler) http.HandlerFunc]
}

func newCheckedSession(t *testing.T, names ...string) *checkedSession {
	s := &checkedSession{t: t, box: callsigntest.Start(t, callsigntest.Replicas(1)), lost: make(chan string, 1000)}
	s.other = s.box.Client()
	replica := newProxy(t, s.box)
	c := clientOf(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		next := replica
		if r.URL.Path == "/api/lookup" {
			s.lookups.Add(1)
			if handle := s.onLookup.Swap(nil); handle != nil {
				next = (*handle)(replica)
			}
		}
		next.ServeHTTP(w, r)
	}))
	s.Session = newSession(t, c, callsign.SessionOptions{
		TTL: 6 * time.Second, OnNameLost: func(name string, err error) { s.lost <- name + " " + outcome(err) },
	})
	together(t, len(names), func(i int) error { return errorOf(s.Put(testContext(t), names[i], 1)) })()
	return s
}

func (s *checkedSession) expectLoss(want string) {
	s.t.Helper()
	if got := receive(s.t, want, s.lost); got != want {
		s.t.Fatalf("got the loss %q, want %q", got, want)
	}
}

// expectNoOtherLoss provokes a further check, and expects it to report only the name that it adds.
func (s *checkedSession) expectNoOtherLoss() {
	s.t.Helper()
	ok(s.Put(testContext(s.t), "last", 1))(s.t)
	ok(s.other.Remove(testContext(s.t), "last"))(s.t)
	s.expectLoss("last not_found")
}

// holdLookup stops the next lookup before or after the replica has read the names, until release is called.
func (s *checkedSession) holdLookup(isRead bool) (arrived <-chan struct{}, release func()) {
	held, released := make(chan struct{}), make(chan struct{})
	handle := func(replica http.Handler) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			recorded := httptest.NewRecorder()
			if isRead {
				replica.ServeHTTP(recorded, r)
			}
			close(held)
			select {
			case <-released:
			case <-s.t.Context().Done():
			}
			if !isRead {
				replica.ServeHTTP(recorded, r)
			}
			reply(recorded.Code, recorded.Body.String())(w, r)
		}
	}
	s.onLookup.Store(&handle)
	return held, func() { close(released) }
}

func TestSessionReportsAndForgetsLostNames(t *testing.T) {
	t.Parallel()
	names := []string{"replaced", "removed"}
	for i := range 200 { // more names, and more bytes, than fit into a lookup
		names = append(names, fmt.Sprint(i, strings.Repeat("x", 5*i)))
	}
	s, ctx := newCheckedSession(t, names...), testContext(t)
	ok(s.other.Put(ctx, "replaced", s.NodeID(), 2))(t)
	s.expectLoss("replaced refused name_taken")
	ok(s.other.Remove(ctx, "removed"))(t)
	s.expectLoss("removed not_found")
	s.expectNoOtherLoss()

	revoke(t, s.box, s.NodeID())
	eventually(t, "the other names are back", func() bool { return len(ok(s.other.List(ctx, ""))(t)) >= 200 })
	s.expectNoOtherLoss()
	result(s.other.Get(ctx, "replaced"))(t, "not_found")
	result(s.other.Get(ctx, "removed"))(t, "not_found")
}

func TestOwnChangesNeedNoCheck(t *testing.T) {
	t.Parallel()
	s, ctx := newCheckedSession(t, "a", "b"), testContext(t)
	ok(s.Put(ctx, "a", 2))(t)
	ok(s.Remove(ctx, "b", 1))(t)
	for range 2 {
		left := s.Left()
		eventually(t, "a heartbeat has succeeded", func() bool {
			before := left
			left = s.Left()
			return left > before
		})
	}
	if s.lookups.Load() != 0 || len(s.lost) != 0 {
		t.Fatal(s.lookups.Load(), "lookups and", len(s.lost), "losses")
	}
}

func TestNameThatIsRegisteredAgainDuringACheckIsNotLost(t *testing.T) {
	t.Parallel()
	s, ctx := newCheckedSession(t, "a"), testContext(t)
	arrived, release := s.holdLookup(true)
	ok(s.other.Remove(ctx, "a"))(t)
	receive(t, "the lookup", arrived)
	ok(s.Put(ctx, "a", 1))(t)
	release()
	s.expectNoOtherLoss()
}

func TestNamesOfALeaseThatEndsDuringACheckAreNotLost(t *testing.T) {
	t.Parallel()
	s, ctx := newCheckedSession(t, "kept", "removed"), testContext(t)
	arrived, release := s.holdLookup(false)
	ok(s.other.Remove(ctx, "removed"))(t)
	receive(t, "the lookup", arrived)
	revoke(t, s.box, s.NodeID())
	release()
	eventually(t, "the name is back", registered(t, s.other, "kept"))
	s.expectNoOtherLoss()
}

func TestFailedCheckIsRetried(t *testing.T) {
	t.Parallel()
	s := newCheckedSession(t, "a")
	refuse := func(http.Handler) http.HandlerFunc { return problem(http.StatusBadRequest, "bad_request") }
	s.onLookup.Store(&refuse)
	ok(s.other.Remove(testContext(t), "a"))(t)
	s.expectLoss("a not_found")
	eventually(t, "the session has recovered", func() bool { return s.Problem() == nil })
}
