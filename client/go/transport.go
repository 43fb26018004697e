package callsign

import (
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
	endpoints   []string
	first       atomic.Int32 // the endpoint to begin with
	timeout     time.Duration
	logger      *log.Logger
	credentials *credentials
	running     [laneCount]chan struct{} // a value for each running request; nil without a limit
	background  background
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
	credentials, err := newCredentials(cfg)
	if err != nil {
		return nil, fmt.Errorf("callsign: %w", err)
	}
	t := &transport{timeout: cfg.Timeout, logger: cfg.Logger, credentials: credentials}
	for _, l := range []lane{laneRequest, laneClaim} {
		t.running[l] = make(chan struct{}, laneWidth[l])
	}
	guarded := credentials.current.token != "" && !cfg.InsecureToken
	for i, endpoint := range cfg.Endpoints {
		u, ok := parseEndpoint(endpoint, cfg.CAFile+cfg.CertFile+cfg.KeyFile != "")
		if !ok { // The endpoint is not shown, because it may contain a password.
			return nil, fmt.Errorf("callsign: endpoint %d is not of the form http://host:port", i+1)
		}
		if ip := net.ParseIP(u.Hostname()); guarded && u.Scheme == "http" && ip != nil && !isLocal(ip) {
			return nil, errInsecureToken
		}
		t.endpoints = append(t.endpoints, u.Scheme+"://"+u.Host)
	}
	return t, nil
}

func parseEndpoint(endpoint string, hasTLS bool) (*url.URL, bool) {
	if !strings.Contains(endpoint, "://") && hasTLS {
		endpoint = "https://" + endpoint
	} else if !strings.Contains(endpoint, "://") {
		endpoint = "http://" + endpoint
	}
	u, err := url.Parse(endpoint)
	return u, err == nil && (u.Scheme == "http" || u.Scheme == "https") && u.Hostname() != "" &&
		u.User == nil && (u.Path == "" || u.Path == "/") && u.RawQuery == "" && u.Fragment == ""
}

// enter waits until the lane has room for another request. Call leave after a success.
func (t *transport) enter(ctx context.Context, l lane) error {
	if t.running[l] == nil {
		return nil
	}
	if acquire(ctx, t.running[l]) {
		return nil
	}
	detail := fmt.Sprintf("%v, behind %d running requests", ctx.Err(), len(t.running[l]))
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
// the configured endpoints.
func (t *transport) send(ctx context.Context, endpoint int, r *request, with access) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, r.method, t.endpoints[endpoint]+r.path, bytes.NewReader(r.body))
	if err != nil {
		return nil, err
	}
	req.URL.RawQuery = r.query.Encode()
	for name, value := range r.header {
		if value != "" {
			req.Header.Set(name, value)
		}
	}
	if r.body != nil {
		req.Header.Set("Content-Type", "application/json")
	}
	if r.key != "" {
		req.Header.Set("Idempotency-Key", r.key)
	}
	if with.token != "" {
		req.Header.Set("Authorization", "Bearer "+with.token)
	}
	return with.pools.roundTrip(r.lane, req)
}

// limit applies the default time limit, plus extra, if ctx has no deadline.
func (t *transport) limit(ctx context.Context, extra time.Duration) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, t.timeout+extra)
}
