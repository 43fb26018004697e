package callsign

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"log"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"
)

// transport has the endpoints of a cluster, the credentials and the connections.
type transport struct {
	members     *members
	surveyor    *surveyor
	first       atomic.Pointer[endpoint] // the one to begin with
	hasDecided  atomic.Bool              // any request
	home        *home
	timeout     time.Duration
	logger      *log.Logger
	credentials *credentials
	running     [laneCount]chan struct{} // a value for each running request; nil without a limit
	background  background
	lookups     lookups
	writes      *writes
	writer      *writer
	repeats     repeats
	sequence    sequence
	lastFailure atomic.Pointer[string] // of any attempt since the last decision
}

var errInsecureToken = invalid("insecure_token",
	"a token is sent over http only to loopback; use https, or set CALLSIGN_INSECURE_TOKEN=yes")

func newTransport(cfg Config) (*transport, error) {
	if len(cfg.Endpoints) == 0 {
		return nil, errors.New("callsign: no endpoint is configured")
	}
	if cfg.Timeout <= 0 {
		cfg.Timeout = 5 * time.Second
	}
	if cfg.Logger == nil {
		cfg.Logger = log.Default()
	}
	if err := cfg.applyFixedEndpoints(); err != nil {
		return nil, err
	}
	t := &transport{timeout: cfg.Timeout, logger: cfg.Logger, writes: newWrites(cfg.SeparateWrites), writer: newWriter()}
	for _, l := range []lane{laneRequest, laneFence, laneClaim} {
		t.running[l] = make(chan struct{}, laneWidth[l])
	}
	var given []*endpoint
	for i, text := range cfg.Endpoints {
		u, ok := parseEndpoint(text, cfg.CAFile+cfg.CertFile+cfg.KeyFile != "")
		if !ok { // The endpoint is not shown, because it may contain a password.
			return nil, fmt.Errorf("callsign: endpoint %d is not of the form http://host:port", i+1)
		}
		given = append(given, newEndpoint(u))
	}
	t.members = newMembers(given, cfg, t.onRoster)
	t.surveyor = newSurveyor(t)
	t.home = newHome(given)
	t.first.Store(given[0])
	var err error
	t.credentials, err = newCredentials(cfg, given)
	if err != nil {
		return nil, fmt.Errorf("callsign: %w", err)
	}
	guarded := t.credentials.current.token != "" && !cfg.InsecureToken
	for _, to := range given {
		if ip := net.ParseIP(to.serverName); guarded && !to.isSecure && ip != nil && !isLocal(ip) {
			return nil, errInsecureToken
		}
	}
	return t, nil
}

func (t *transport) roster() *roster { return t.members.roster.Load() }

// onRoster moves the client to other endpoints.
func (t *transport) onRoster(r *roster) {
	t.home.replace(r.all)
	if t.first.Load().hasLeft() {
		t.first.Store(t.home.order()[0])
	}
	t.credentials.pools().retire(func(e *endpoint) bool { return e.rank() == rankDropped })
	for _, e := range r.all {
		e.book.prepare(context.Background())
	}
}

// target is an endpoint in the forms that connections need.
type target struct {
	isSecure   bool
	address    string // host and port, to connect to
	serverName string // the host, for TLS
	host       string // for the Host header
}

func newTarget(u *url.URL) target {
	host := hostHeader(u)
	serverName := (&url.URL{Host: host}).Hostname()
	name := serverName
	if strings.Contains(u.Hostname(), ":") {
		name = u.Hostname() // with the zone of an IPv6 address
	}
	port := u.Port()
	if port == "" {
		port = map[string]string{"http": "80", "https": "443"}[u.Scheme]
	}
	return target{isSecure: u.Scheme == "https", address: net.JoinHostPort(name, port), serverName: serverName, host: host}
}

// hostHeader returns the host as net/http sends it: in Punycode, and without the zone of an IPv6
// address. The standard library exports no function for that.
func hostHeader(u *url.URL) string {
	var message bytes.Buffer
	if (&http.Request{URL: u}).Write(&message) != nil {
		return u.Host
	}
	req, err := http.ReadRequest(bufio.NewReader(&message))
	if err != nil || req.Host == "" {
		return u.Host
	}
	return req.Host
}

func parseEndpoint(endpoint string, hasTLS bool) (*url.URL, bool) {
	if !strings.Contains(endpoint, "://") && hasTLS {
		endpoint = "https://" + endpoint
	} else if !strings.Contains(endpoint, "://") {
		endpoint = "http://" + endpoint
	}
	u, err := url.Parse(endpoint)
	if err != nil {
		return nil, false
	}
	isHTTP := u.Scheme == "http" || u.Scheme == "https"
	hasPath := u.Path != "" && u.Path != "/"
	hasExtras := u.User != nil || hasPath || u.RawQuery != "" || u.Fragment != ""
	return u, isHTTP && u.Hostname() != "" && !hasExtras
}

// enter waits until the lane has room for another request. Call leave after a success.
func (t *transport) enter(ctx context.Context, l lane) error {
	if t.running[l] == nil {
		return nil
	}
	if acquire(ctx, t.running[l]) {
		return nil
	}
	return t.interrupted(ctx, fmt.Sprintf("behind %d running requests", len(t.running[l])))
}

// interrupted returns the error of a call whose context has ended while it waited for other requests.
func (t *transport) interrupted(ctx context.Context, where string) *undecidedError {
	detail := fmt.Sprintf("%v, %s", ctx.Err(), where)
	failure := t.lastFailure.Load()
	if failure != nil {
		detail += "; last cause: " + *failure
	}
	return &undecidedError{kind: ErrUnavailable, detail: detail, cause: ctx.Err(), failed: failure != nil}
}

func (t *transport) leave(l lane) {
	if t.running[l] != nil {
		<-t.running[l]
	}
}

// authorized calls send with the current credentials. If they were denied, or there was no
// connection, it calls send again if their files have changed.
func (t *transport) authorized(ctx context.Context, send func(access) attempt) attempt {
	used, resent := t.credentials.get(ctx), false
	for {
		a := send(used)
		a.resent = a.resent || resent
		mayBeOutdated := a.verdict == denied || (a.verdict == unreachable && a.status == 0)
		if !mayBeOutdated || ctx.Err() != nil {
			return a
		}
		current := t.credentials.refresh(ctx)
		if current == used {
			if a.status != 0 {
				refusal(a.err).Message += t.credentials.explain()
			}
			return a
		}
		used, resent = current, a.resent
	}
}

// send sends one HTTP request. It uses no proxy and follows no redirect, so the token reaches only
// the given and the learned endpoints. It counts the copies that may have had an effect.
func (t *transport) send(ctx context.Context, e *endpoint, r *request, with access) (_ *http.Response, copies int, _ error) {
	mustConfirm := e.rank() != rankGiven // read first: then the era has an identity
	present := t.era()
	if r.isStranded() {
		return nil, 0, errMoved
	}
	if r.guardedIn != nil && r.guardedIn.isOver.Load() {
		return nil, 0, errFormerLock
	}
	named := naming{cluster: present.identity(), isParameter: mustConfirm}
	message, err := r.message(e, named, with.token)
	if err != nil {
		return nil, 0, err
	}
	resp, copies, err := with.pools.of(e).roundTrip(ctx, r, message)
	if err == errStopped { // this says nothing about the endpoint
		return nil, copies, err
	}
	if err == nil {
		err = t.checkOrigin(e, present, named, resp)
	}
	if err != nil && resp != nil {
		resp.Body.(*responseBody).reject()
		err = fmt.Errorf("status %d, %w", resp.StatusCode, err)
		if resp.StatusCode/100 == 4 {
			copies--
		}
	}
	e.hasResponded.Store(err == nil)
	if err != nil {
		if !e.book.isLiteral {
			t.members.review()
		}
		return nil, copies, err
	}
	resp.Body.(*responseBody).era = present
	if r.serial != nil && resp.Header.Get("Callsign-Ordered") == "true" {
		present.isOrdered.Store(true)
	}
	isFromReplica := resp.StatusCode/100 == 2 || resp.Header.Get("Callsign-Served-By") != ""
	if isFromReplica && r.lane != laneProbe { // any cluster responds to a probe
		t.surveyor.noteOwn()
	}
	return resp, copies, nil
}

// distrust closes the connections to an endpoint that have been idle throughout a silence.
func (t *transport) distrust(ctx context.Context, e *endpoint, silence time.Duration) {
	t.credentials.get(ctx).pools.of(e).closeIdle(silence)
}

// finishClose ends the dials and connections that a request leaves behind, if the client was closed
// while it ran. client is the background context from before the request.
func (t *transport) finishClose(client context.Context) {
	if client.Err() != nil {
		t.credentials.pools().closeIdle()
	}
}

// limit applies the default time limit, plus extra, if ctx has no deadline.
func (t *transport) limit(ctx context.Context, extra time.Duration) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, t.timeout+extra)
}
