package callsign

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"unicode/utf8"
)

// Use [errors.Is] to test for these errors.
var (
	// ErrNotFound means that a replica confirmed that the name is not registered, that the key has
	// no value, or that it knows no lease of the node.
	ErrNotFound = errors.New("callsign: the name is not registered")
	// ErrUnavailable means that no replica decided the request. It had no effect and will have none.
	ErrUnavailable = errors.New("callsign: unavailable")
	// ErrUnknown means that a write may have been applied, or may still be.
	ErrUnknown = errors.New("callsign: the outcome is unknown")
	// ErrRefused matches every [*RefusedError].
	ErrRefused = errors.New("callsign: refused")
	// ErrLeadershipLost means that a leadership ended before its work had returned.
	ErrLeadershipLost = errors.New("callsign: the leadership was lost")
	// ErrLockNotHeld matches the refusal of a guarded write; see [Guard].
	ErrLockNotHeld = errors.New("callsign: the lock is not held")
	// ErrSessionEnded means that a session was closed, or that another program took its node id.
	ErrSessionEnded = errors.New("callsign: the session has ended")
)

// These errors say why a lock or a leadership was lost; see [Cause].
var (
	// ErrNameRemoved means that the name was removed or replaced, also by the restore of a backup.
	ErrNameRemoved error = lossError{errors.New("callsign: the name of the lock was removed or replaced")}
	// ErrLeaseEnded means that the lease has expired, was revoked or was replaced.
	ErrLeaseEnded error = lossError{errors.New("callsign: the lease of the lock has ended")}
	// ErrNoProof means that no heartbeat has confirmed the lock in time, or that the client has moved
	// to another cluster.
	ErrNoProof error = lossError{errors.New("callsign: no heartbeat has confirmed the lock in time")}
)

// lossError is the cause of a cancellation. It also matches context.Canceled, because packages such
// as net/http return the cause in place of the context's error.
type lossError struct{ error }

func (e lossError) Is(target error) bool { return target == context.Canceled }
func (e lossError) Unwrap() error        { return e.error }

// RefusedError describes a request that was refused and had no effect.
type RefusedError struct {
	Status  int    `json:"-"`       // HTTP status; 400 if the client did not send the request
	Code    string `json:"code"`    // stable code, such as "name_taken"; see docs/errors.md
	Message string `json:"message"` // explanation for people
	Current *Entry `json:"current"` // the conflicting entry, if there is one
	Index   int    `json:"index"`   // for "batch_refused": the refused operation
	Reason  string `json:"reason"`  // for "batch_refused": the code of that operation
}

func (e *RefusedError) Error() string { return "callsign: " + e.Code + ": " + e.Message }

// Is reports whether target is [ErrRefused], or [ErrLockNotHeld] and a guard has refused.
func (e *RefusedError) Is(target error) bool {
	if target == ErrLockNotHeld {
		return e.Code == "lock_not_held" || e.Reason == "lock_not_held"
	}
	return target == ErrRefused
}

// noValueError is ErrNotFound with the right words for a value.
type noValueError struct{}

func (noValueError) Error() string        { return "callsign: the key has no value" }
func (noValueError) Is(target error) bool { return target == ErrNotFound }

// undecidedError is ErrUnavailable or ErrUnknown with its reasons.
type undecidedError struct {
	kind   error
	detail string
	cause  error // of the context, or nil
	failed bool  // an endpoint failed or stayed silent before the context ended
}

func (e *undecidedError) Error() string        { return e.kind.Error() + ": " + e.detail }
func (e *undecidedError) Is(target error) bool { return target == e.kind }
func (e *undecidedError) Unwrap() error        { return e.cause }

// withCause returns the error of ctx. If the deadline has passed, it adds problem as the last cause.
func withCause(ctx context.Context, problem error) error {
	if problem == nil || ctx.Err() != context.DeadlineExceeded {
		return ctx.Err()
	}
	return fmt.Errorf("%w; last cause: %s", ctx.Err(), reason(problem))
}

func releaseUndecided(cause, problem error) error {
	detail := "the release is not confirmed"
	if problem != nil {
		detail += ": " + reason(problem)
	}
	return &undecidedError{kind: ErrUnknown, detail: detail, cause: cause}
}

func reason(err error) string { return strings.TrimPrefix(err.Error(), "callsign: ") }

func invalid(code, format string, args ...any) error {
	return &RefusedError{Status: http.StatusBadRequest, Code: code, Message: fmt.Sprintf(format, args...)}
}

// checkName is needed because encoding/json replaces invalid UTF-8, which gives another name.
func checkName(name string) error {
	if name == "" || len(name) > 1024 || !utf8.ValidString(name) || strings.Contains(name, "\x00") {
		return invalid("bad_name", "a name is 1 to 1024 bytes of UTF-8 without NUL")
	}
	return nil
}

var noRefusal RefusedError // never modified

// refusal returns the refusal in err, or an empty one.
func refusal(err error) *RefusedError {
	if err == nil {
		return &noRefusal
	}
	if refused, ok := errors.AsType[*RefusedError](err); ok {
		return refused
	}
	return &RefusedError{}
}

func undecided(err error) bool {
	return errors.Is(err, ErrUnavailable) || errors.Is(err, ErrUnknown)
}

// permanent reports whether err refuses the request itself, whatever the state of the registry.
func permanent(err error) bool {
	switch refusal(err).Status {
	case 0, http.StatusNotFound, http.StatusConflict, http.StatusPreconditionFailed,
		http.StatusInsufficientStorage:
		return false
	}
	return true
}
