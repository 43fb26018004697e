package callsign

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"
)

const (
	bodyBytesMax  = 8 << 20         // far above the largest page or batch
	silenceMax    = 3 * time.Second // a replica that is silent for this long counts as frozen
	probeInterval = time.Second
)

var errNoResponse = errors.New("no response in time")

// ownCodes identify a replica even if a gateway has removed its headers.
var ownCodes = map[string]bool{
	"process_not_found": true, "no_leader": true, "overloaded": true, "shutting_down": true,
	"not_caught_up": true, "disk_low": true,
}

// detachedCodes come from a replica that has no cluster, or is leaving it.
var detachedCodes = map[string]bool{"no_leader": true, "not_caught_up": true, "shutting_down": true}

// verdict says what one attempt means for its request.
type verdict int

const (
	unreachable verdict = iota // no effect, and no replica was reached
	denied                     // no effect; another replica may accept the token
	busy                       // no effect; a later attempt may succeed
	lost                       // it may have had an effect
	decided                    // a replica has decided
)

// attempt is the result of sending a request to one endpoint.
type attempt struct {
	endpoint *endpoint
	verdict  verdict
	resent   bool // it was sent more than once, and an earlier copy may have had an effect
	cut      bool // the request ended before this attempt had a response
	// uncertain is set in the result of a request: another attempt may have had an effect.
	uncertain bool
	code      string        // of a problem that a replica has reported
	sent      time.Duration // on leaseClock; set if there is a response
	era       *era          // set if there is a response
	status    int
	header    http.Header
	body      []byte
	err       error // nil only for a decision with a status below 400
}

// try sends r to one endpoint, which may hold it for the given time.
func (t *transport) try(ctx context.Context, e *endpoint, r *request, hold time.Duration) attempt {
	limited := ctx
	deadline, _ := ctx.Deadline()
	if time.Until(deadline) > hold+t.timeout {
		var cancel context.CancelFunc
		limited, cancel = context.WithTimeout(ctx, hold+t.timeout)
		defer cancel()
	}
	if r.hold > 0 {
		r = r.withWait(hold)
		var cancel context.CancelFunc
		limited, cancel = context.WithCancel(limited)
		defer cancel()
		stop := context.AfterFunc(t.era().replaced, cancel)
		defer stop()
	}
	isPoll := r.lane == laneSession                                               // it ends before the next heartbeat
	if r.hold > 0 && !isPoll && time.Until(deadline) > probeInterval+silenceMax { // else the deadline comes first
		var cancel context.CancelFunc
		limited, cancel = context.WithCancel(limited)
		defer cancel()
		probe := spawn(limited, func(ctx context.Context) {
			t.probe(ctx, e)
			cancel()
		})
		defer probe.stop()
	}
	a := t.authorized(limited, func(with access) attempt { return t.exchange(limited, e, r, with) })
	if a.status == 0 && a.verdict != denied && a.verdict != decided && limited.Err() != nil {
		a.cut = ctx.Err() != nil
		a.err = errNoResponse
	}
	return a
}

func (t *transport) exchange(ctx context.Context, e *endpoint, r *request, with access) attempt {
	resp, copies, err := t.send(ctx, e, r, with)
	a := attempt{endpoint: e, verdict: lost, err: err}
	if err == nil {
		a = t.receive(e, resp)
		a.sent = resp.Body.(*responseBody).sent
		a.era = resp.Body.(*responseBody).era
	} else if copies == 0 {
		a = unsent(e, err)
	}
	a.resent = copies > 1
	return a
}

// probe returns when ctx ends or the endpoint stops responding. It is needed because a healthy
// replica is also silent while it holds a request.
func (t *transport) probe(ctx context.Context, e *endpoint) {
	for sleep(ctx, probeInterval) {
		ctx, cancel := context.WithTimeout(ctx, silenceMax)
		r := &request{method: http.MethodHead, path: "/livez", lane: laneProbe}
		resp, _, err := t.send(ctx, e, r, t.credentials.get(ctx))
		if err == nil {
			resp.Body.Close()
		}
		cancel()
		if err != nil {
			return
		}
	}
}

// unsent describes an attempt without an effect, and without a response that counts.
func unsent(e *endpoint, err error) attempt {
	switch {
	case errors.Is(err, errInsecureToken) && !e.isLearned():
		return attempt{endpoint: e, verdict: denied, err: errInsecureToken}
	case errors.Is(err, errFormerLock):
		refused := &RefusedError{Status: http.StatusConflict, Code: "lock_not_held", Message: err.Error()}
		return attempt{endpoint: e, verdict: decided, err: refused}
	case errors.Is(err, errMoved), errors.Is(err, errOtherCluster) && !e.isLearned():
		// The next attempt may get another address, or follow a move.
		return attempt{endpoint: e, verdict: busy, err: err}
	}
	return attempt{endpoint: e, verdict: unreachable, err: err}
}

func readBody(resp *http.Response) ([]byte, error) {
	body := bytes.NewBuffer(takeSpareBody(resp))
	if resp.ContentLength > 0 && resp.ContentLength <= bodyBytesMax {
		body.Grow(int(resp.ContentLength) + bytes.MinRead)
	}
	_, err := body.ReadFrom(io.LimitReader(resp.Body, bodyBytesMax))
	return body.Bytes(), err
}

// receive judges a response. If the replica has no cluster, the next attempt gets a new connection,
// which may lead to another replica. A crowd that has other endpoints keeps its connections, or each
// election would cost thousands of handshakes.
func (t *transport) receive(e *endpoint, resp *http.Response) attempt {
	a := judge(e, resp)
	if a.verdict == denied && e.hasLeft() {
		a.verdict = unreachable // it does not know the current tokens
	}
	body := resp.Body.(*responseBody)
	if a.status >= http.StatusInternalServerError && a.verdict != decided {
		body.demoteSender()
	}
	mayReconnect := detachedCodes[a.code] && t.extraPatience() == 0
	hasMoved := a.verdict != decided && !body.pool.dialer.book.has(body.address)
	if mayReconnect || hasMoved {
		body.leaveSender()
	}
	return a
}

// judge reads and closes a response. It may come from a gateway or from an unrelated server.
func judge(e *endpoint, resp *http.Response) attempt {
	defer resp.Body.Close()
	a := attempt{endpoint: e, verdict: lost, status: resp.StatusCode, header: resp.Header}
	a.body, a.err = readBody(resp)
	if a.err != nil {
		return a
	}
	if a.status < 400 {
		a.verdict = decided // unless request.accept rejects the body
		return a
	}
	var problem struct {
		RefusedError
		Type string `json:"type"`
	}
	err := json.Unmarshal(a.body, &problem)
	isCallsign := a.fromReplica() || strings.HasPrefix(problem.Type, "urn:callsign:problem:") || ownCodes[problem.Code]
	own := err == nil && problem.Code != "" && isCallsign
	problem.Status = a.status
	a.err = fmt.Errorf("status %d, not from callsign", a.status)
	if own {
		a.code = problem.Code
		a.err = fmt.Errorf("%d %s", a.status, problem.Code)
	}
	switch {
	case a.status == http.StatusGatewayTimeout, a.status >= 500 && !own:
		// A gateway may fail after it has forwarded the request.
	case a.status == http.StatusServiceUnavailable, a.status == http.StatusRequestTimeout,
		a.status == http.StatusTooEarly, a.status == http.StatusTooManyRequests:
		a.verdict = busy
	case !own, problem.Code == "route_not_found":
		a.verdict = unreachable
	case a.status == http.StatusUnauthorized, a.status == http.StatusForbidden:
		problem.Message = withOwnSetting(problem.Message)
		a.verdict, a.err = denied, &problem.RefusedError
	case a.status == http.StatusNotFound && problem.Code == "process_not_found":
		a.verdict, a.err = decided, ErrNotFound
	case a.status == http.StatusNotFound && problem.Code == "value_not_found":
		a.verdict, a.err = decided, noValueError{}
	default:
		a.verdict, a.err = decided, &problem.RefusedError
	}
	return a
}

// withOwnSetting replaces a replica's advice for a refused environment, which is meant for the command.
func withOwnSetting(message string) string {
	const advice = "choose one with "
	if refusal, _, found := strings.Cut(message, advice+"--env"); found {
		return refusal + advice + "Client.InEnvironment"
	}
	return message
}

// concernsRequest reports whether a failure may be due to the request, and not only to its endpoint.
func (a *attempt) concernsRequest() bool { return a.status != 0 && !detachedCodes[a.code] }

func (a *attempt) fromReplica() bool { return a.header.Get("Callsign-Served-By") != "" }

// revision returns the revision of the registry that the response reflects, if it has one.
func (a *attempt) revision() (uint64, bool) {
	n, err := strconv.ParseUint(a.header.Get("Callsign-Revision"), 10, 64)
	return n, err == nil
}

// retryAfter returns the pause that a gateway demands. That of a replica is ignored: it is always
// a second, and most elections are shorter.
func (a *attempt) retryAfter() time.Duration {
	if a.verdict != busy || a.status == http.StatusServiceUnavailable {
		return 0
	}
	value := a.header.Get("Retry-After")
	if date, err := http.ParseTime(value); err == nil {
		return time.Until(date)
	}
	seconds, _ := strconv.ParseUint(value, 10, 16)
	return time.Duration(seconds) * time.Second
}
