package callsign

import (
	"context"
	"errors"
	"log"
	"strings"
	"sync"
	"time"
)

// callbackWaitMax is how long a session, watch or candidate waits for its callbacks when it ends.
const callbackWaitMax = time.Second

// duty is a part of the work of a session or candidate that can fail on its own.
type duty int

const (
	dutyLease duty = iota
	dutyNames
	dutyLocks // acquires and releases
	dutyProof // lists of tickets
	dutyCheck // lookups of the session's names
	dutyCount
)

// health reports the outages of one session, watch or candidate. An outage lasts while any duty
// fails. It gives one warning, and another only for a new cause that needs an operator.
type health struct {
	subject string
	logger  *log.Logger
	onError func(error) // may be nil
	wait    time.Duration

	lines, callbacks queue

	mu       sync.Mutex
	problems [dutyCount]error
	reported map[string]bool // the causes of this outage; nil without one
}

func (t *transport) newHealth(subject string, onError func(error)) *health {
	return &health{subject: subject, logger: t.logger, onError: onError, wait: min(callbackWaitMax, t.timeout/2)}
}

// note records the result of a duty. A call that its context cut short counts only if an endpoint
// had failed before.
func (h *health) note(ctx context.Context, d duty, err error) {
	var u *undecidedError
	if ctx.Err() != nil && errors.As(err, &u) && !u.failed {
		return
	}
	if err != nil && errors.Is(ctx.Err(), context.Canceled) {
		return
	}
	h.set(d, err)
}

// set records that a duty fails, or that it works if err is nil.
func (h *health) set(d duty, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.problems[d] = err
	if err == nil {
		if h.reported != nil && h.firstProblem() == nil {
			h.reported = nil
			h.print("callsign: %s has recovered", h.subject)
		}
		return
	}
	cause := lastingCause(err)
	if h.reported[cause] {
		return
	}
	if h.reported == nil {
		h.reported = map[string]bool{"": true}
	}
	h.reported[cause] = true
	h.warn("does not work", err)
	h.tell(err)
}

// lastingCause names a failure that does not end by itself. It is empty for all others.
func lastingCause(err error) string {
	switch {
	case permanent(err):
		return refusal(err).Code
	case errors.Is(err, ErrSessionEnded):
		return "ended"
	case strings.Contains(err.Error(), "certificate"): // crypto/tls has no type for a peer's alerts
		return "certificate"
	}
	return ""
}

func (h *health) warn(what string, err error) {
	h.print("callsign: warning: %s %s: %s", h.subject, what, reason(err))
}

func (h *health) print(format string, args ...any) {
	h.lines.add(func() { h.logger.Printf(format, args...) })
}

func (h *health) tell(err error) {
	if h.onError != nil {
		h.callbacks.add(func() { h.onError(err) })
	}
}

func (h *health) problem() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.firstProblem()
}

func (h *health) firstProblem() error {
	for _, err := range h.problems {
		if err != nil {
			return err
		}
	}
	return nil
}

// close waits briefly for the reports that are due. No further one begins afterwards.
func (h *health) close() {
	ctx, cancel := context.WithTimeout(context.Background(), h.wait)
	defer cancel()
	h.lines.close(ctx)
	h.callbacks.close(ctx)
}
