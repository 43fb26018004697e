package callsign

import (
	"context"
	"math"
	"sync"
	"sync/atomic"
	"time"
)

const (
	checkInterval  = 15 * time.Second // between lookups of the given names, and between surveys
	urgentInterval = 2 * time.Second  // between surveys while the own cluster does not respond
	never          = time.Duration(math.MaxInt64)
)

// surveyor times the checks of a client, and moves it. A check resolves the given names, and makes a
// survey if one is due. A timer starts the checks while there are leases or watches. Otherwise calls
// do, so a client that is not used runs nothing. All times are on leaseClock.
type surveyor struct {
	t          *transport
	beginOnce  sync.Once
	lines      queue
	dueAt      atomic.Int64 // of the next or running check; changed with the mutex
	hasHeard   atomic.Bool  // the own cluster has responded since the last survey
	hasForeign atomic.Bool  // the last survey has found an address other or unusable

	// These belong to the running check.
	absence  absence
	isRepeat bool // the last survey has asked for another

	mu          sync.Mutex
	dependents  map[*func()]bool // the callbacks of leases and watches
	timer       *time.Timer      // nil before its first use
	running     chan struct{}    // closed when the check ends; nil without one
	isSurveyDue bool
	isAbsent    bool          // then the timer runs even without dependents, for up to goneAfter
	restUntil   time.Duration // the earliest time for the next survey
}

func newSurveyor(t *transport) *surveyor {
	s := &surveyor{t: t, dependents: map[*func()]bool{}}
	s.dueAt.Store(int64(never))
	return s
}

// jittered keeps the clients of a cluster from acting in step.
func jittered(d time.Duration) time.Duration { return between(d*4/5, d) }

func (s *surveyor) due() time.Duration { return time.Duration(s.dueAt.Load()) }

// begin starts the checks once the client has an own cluster.
func (s *surveyor) begin() {
	s.beginOnce.Do(func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.schedule(min(s.due(), s.nextLookup()))
	})
}

func (s *surveyor) nextLookup() time.Duration {
	if len(s.t.members.names()) == 0 {
		return never
	}
	return leaseClock() + jittered(checkInterval)
}

// attend keeps the checks running until leave is called. Each move calls onMove, which must not send
// anything, before the first request goes to the new cluster.
func (s *surveyor) attend(onMove func()) (leave func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.dependents[&onMove] = true
	s.schedule(s.due())
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.dependents, &onMove)
		s.schedule(s.due())
	}
}

// rest stops the timer, unless a lease or a watch needs it.
func (s *surveyor) rest() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.isAbsent = false
	s.schedule(s.due())
}

// noteOwn records a response of the own cluster. It rarely writes, because all requests share the flag.
func (s *surveyor) noteOwn() {
	if !s.hasHeard.Load() {
		s.hasHeard.Store(true)
	}
}

// suspect records a response that does not count.
func (s *surveyor) suspect(from *endpoint) {
	if from.isLearned() {
		return
	}
	s.mu.Lock()
	s.isSurveyDue = true
	at := max(leaseClock()+between(0, s.t.home.spread()), s.restUntil)
	s.schedule(min(s.due(), at))
	s.mu.Unlock()
	s.startIfDue()
}

// catchUp starts a check that was put off. If that is long overdue, the caller may be about to use the
// wrong cluster, and so waits for the result for up to half of its time. ctx has a deadline.
func (s *surveyor) catchUp(ctx context.Context, now time.Duration) {
	due := s.due()
	if now < due {
		return
	}
	done := s.startIfDue()
	if done != nil && now-due >= checkInterval {
		deadline, _ := ctx.Deadline()
		sleepOrWake(ctx, time.Until(deadline)/2, done)
	}
}

// schedule sets the time of the next check. The caller holds the mutex.
func (s *surveyor) schedule(at time.Duration) {
	s.dueAt.Store(int64(at))
	if s.timer != nil {
		s.timer.Stop()
	}
	needsTimer := len(s.dependents) > 0 || s.isAbsent
	if needsTimer && at != never && s.running == nil {
		s.timer = time.AfterFunc(at-leaseClock(), func() { s.startIfDue() })
	}
}

// startIfDue returns the channel of the running check, or nil.
func (s *surveyor) startIfDue() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.running != nil {
		return s.running
	}
	if leaseClock() < s.due() {
		s.schedule(s.due()) // the timer has another clock
		return nil
	}
	if !s.isAbsent { // the surveys may have been interrupted
		s.absence = absence{}
	}
	s.running = make(chan struct{})
	go s.runCheck(s.t.background.context(), s.isSurveyDue)
	s.isSurveyDue = false
	return s.running
}

func (s *surveyor) runCheck(ctx context.Context, isSurveyDue bool) {
	s.t.resolveGiven(ctx)
	var pause time.Duration
	if planned := s.t.members.planSurvey(); isSurveyDue || planned.hasUnfamiliarName() {
		pause = s.runSurvey(ctx, planned)
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	close(s.running)
	s.running = nil
	s.restUntil = leaseClock() + jittered(pause)
	s.isSurveyDue = s.isSurveyDue || s.isRepeat
	s.isAbsent = s.absence.successor != "" && ctx.Err() == nil
	switch {
	case ctx.Err() != nil: // the check remains due
		s.schedule(s.due())
	case s.isSurveyDue:
		s.schedule(s.restUntil)
	default:
		s.schedule(s.nextLookup())
	}
}

// runSurvey acts on a survey, and returns the time before another may begin.
func (s *surveyor) runSurvey(ctx context.Context, found *survey) time.Duration {
	if !s.isRepeat {
		s.hasHeard.Store(false) // that may have been long ago
	}
	s.t.conduct(ctx, found)
	if ctx.Err() != nil || !found.isComplete() { // the own cluster may only seem silent
		s.absence = absence{}
		s.isRepeat = true
		return urgentInterval
	}
	hasHeard := s.hasHeard.Swap(false)
	absent := s.absence.extend(found, hasHeard, leaseClock())
	d := found.decide(absent)
	hasWarned := s.hasForeign.Swap(d == stayAndWarn)
	if d != stay && d != stayAndWarn {
		s.move(found, d)
		return urgentInterval
	}
	if d == stayAndWarn && !hasWarned {
		s.warnOf(found.foreign()[0])
	}
	s.t.members.noteFamiliar(found)
	s.isRepeat = d == stayAndWarn || s.t.members.planSurvey().hasUnfamiliarName()
	if hasHeard || hasOwn(found.given) || hasOwn(found.learned) {
		return checkInterval
	}
	return urgentInterval
}

// move stops the holders, and then makes the agreed cluster the own one.
func (s *surveyor) move(found *survey, why decision) {
	former := s.t.era()
	former.isOver.Store(true)
	s.absence = absence{}
	s.isRepeat = false

	var callbacks []func()
	s.mu.Lock()
	s.isSurveyDue = false
	for onMove := range s.dependents {
		callbacks = append(callbacks, *onMove)
	}
	s.mu.Unlock()
	for _, onMove := range callbacks {
		onMove()
	}

	s.t.credentials.pools().retire(func(*endpoint) bool { return true })
	s.t.members.move(found, newEra(leaseClock()))
	former.replace()
	s.warn("the client moves from %s to another cluster, %s, because %s; any locks are lost",
		former.identity(), found.agreed().Cluster, why)
}

func (s *surveyor) warnOf(f finding) {
	what := "another cluster"
	if f.standing == addressUnusable {
		what = "another cluster that cannot be used, or has a certificate problem"
	}
	s.warn("%s (%s) leads to %s; the client stays in %s", f.endpoint.name, f.ip, what, s.t.era().identity())
}

func (s *surveyor) warn(format string, args ...any) {
	s.lines.add(func() { s.t.logger.Printf("callsign: warning: "+format, args...) })
}
