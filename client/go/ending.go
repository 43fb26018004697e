package callsign

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"
)

const reasonBytesMax = 120 // the limit of the replicas

// errPanicked stands for the result of work that has not returned. To learn the value of its panic,
// Lead would have to recover, which changes the trace of the crash.
var errPanicked = errors.New("callsign: the work has panicked")

// ending is the headers with which a release says how the work of a leader ended. It follows
// "Outcomes" in docs/internals/clients.md, and is never modified.
type ending map[string]string

func newEnding(outcome, reason string, duration time.Duration) ending {
	return ending{
		"Callsign-Outcome":     outcome,
		"Callsign-Reason":      reason,
		"Callsign-Duration-Ms": decimal(uint64(max(duration, 0).Milliseconds())),
	}
}

// endingOf describes work that has just ended with err. began is on leaseClock.
func endingOf(work *lockContext, err error, began, ttl time.Duration) ending {
	ended := leaseClock()
	hasLapsed := work.isLost(ended) && !work.removed.Load()
	if hasLapsed { // the process may have been suspended since its last proof
		proven := time.Duration(work.stopAt.Load()) - renewal{ttl: ttl}.stopAt()
		ended = min(ended, proven)
	}
	switch {
	case err == errPanicked:
		return newEnding("failed", "panic", ended-began)
	case err != nil && !isStop(work, err):
		return newEnding("failed", typeOfError(err), ended-began)
	case hasLapsed:
		return newEnding("failed", "lease not renewed", ended-began)
	case err != nil || work.Err() != nil:
		return newEnding("stopped", "", ended-began)
	}
	return newEnding("succeeded", "", ended-began)
}

// isStop reports whether err only says that the work was told to stop.
func isStop(work context.Context, err error) bool {
	for _, stop := range []error{context.Canceled, ErrLockNotHeld, ErrLeadershipLost, work.Err(), Cause(work)} {
		if errors.Is(err, stop) {
			return true
		}
	}
	return false
}

// typeOfError returns the type below the wrappers of fmt.Errorf, as a valid header.
func typeOfError(err error) string {
	name := fmt.Sprintf("%T", err)
	for name == "*fmt.wrapError" && errors.Unwrap(err) != nil {
		err = errors.Unwrap(err)
		name = fmt.Sprintf("%T", err)
	}
	name = strings.Map(func(r rune) rune {
		if r < ' ' || r > '~' {
			return '?'
		}
		return r
	}, name)
	if len(name) > reasonBytesMax {
		return name[:reasonBytesMax]
	}
	return name
}
