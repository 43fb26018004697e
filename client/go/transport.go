package callsign

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"time"
)

// transport has the endpoints of a cluster, the credentials and the connections.
type transport struct {
	endpoints     []string
	first         atomic.Int32 // the endpoint to begin with
	timeout       time.Duration
	tokenFile     string
	token         atomic.Value // the last valid token, as a string
	plain, secure *http.Transport
}

var errInsecureToken = invalid("insecure_token",
	"a token is sent over http only to loopback; use https, or set CALLSIGN_INSECURE_TOKEN=yes")

func newTransport(cfg Config) (*transport, error) {
	if len(cfg.Endpoints) == 0 {
		return nil, errors.New("callsign: no endpoint is configured")
	}
	tlsConfig, err := loadTLS(cfg)
	if err == nil && cfg.TokenFile != "" {
		cfg.Token, err = readToken(cfg.TokenFile)
	}
	if err != nil {
		return nil, fmt.Errorf("callsign: %w", err)
	}
	t := &transport{timeout: cfg.Timeout, tokenFile: cfg.TokenFile}
	if t.timeout <= 0 {
		t.timeout = 5 * time.Second
	}
	t.token.Store(cfg.Token)
	guarded := cfg.Token != "" && !cfg.InsecureToken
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
	plainDialer := &net.Dialer{Timeout: t.timeout}
	if guarded {
		plainDialer.Control = permitLoopback // checks the addresses of host names
	}
	t.plain, t.secure = newPool(plainDialer, nil), newPool(&net.Dialer{Timeout: t.timeout}, tlsConfig)
	return t, nil
}

func newPool(dialer *net.Dialer, tlsConfig *tls.Config) *http.Transport {
	return &http.Transport{
		DialContext:         dialer.DialContext,
		TLSClientConfig:     tlsConfig,
		TLSHandshakeTimeout: dialer.Timeout,
		MaxIdleConnsPerHost: 64,
		IdleConnTimeout:     20 * time.Second,
		DisableCompression:  true,
	}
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

func loadTLS(cfg Config) (*tls.Config, error) {
	c := &tls.Config{MinVersion: tls.VersionTLS12, ClientSessionCache: tls.NewLRUClientSessionCache(0)}
	if cfg.CAFile != "" {
		pem, err := os.ReadFile(cfg.CAFile)
		if err != nil {
			return nil, err
		}
		if c.RootCAs = x509.NewCertPool(); !c.RootCAs.AppendCertsFromPEM(pem) {
			return nil, fmt.Errorf("%s contains no certificate", cfg.CAFile)
		}
	}
	if cfg.KeyFile == "" {
		cfg.KeyFile = cfg.CertFile
	}
	if cfg.KeyFile != "" {
		cert, err := tls.LoadX509KeyPair(cfg.CertFile, cfg.KeyFile)
		if err != nil {
			return nil, fmt.Errorf("client certificate: %w", err)
		}
		c.Certificates = []tls.Certificate{cert}
	}
	return c, nil
}

func isLocal(ip net.IP) bool { return ip.IsLoopback() || ip.IsUnspecified() }

func permitLoopback(_, address string, _ syscall.RawConn) error {
	if host, _, err := net.SplitHostPort(address); err != nil || !isLocal(net.ParseIP(host)) {
		return errInsecureToken
	}
	return nil
}

// send sends one HTTP request. It uses no proxy and follows no redirect, so the token reaches only
// the configured endpoints.
func (t *transport) send(ctx context.Context, endpoint int, r *request, query url.Values) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, r.method, t.endpoints[endpoint]+r.path, bytes.NewReader(r.body))
	if err != nil {
		return nil, err
	}
	req.URL.RawQuery = query.Encode()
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
	if t.tokenFile != "" {
		if token, err := readToken(t.tokenFile); err == nil { // fails while the file is rewritten
			t.token.Store(token)
		}
	}
	if token := t.token.Load().(string); token != "" {
		req.Header.Set("Authorization", "Bearer "+token)
	}
	if req.URL.Scheme == "https" {
		return t.secure.RoundTrip(req)
	}
	return t.plain.RoundTrip(req)
}

// limit applies the default time limit, plus extra, if ctx has no deadline.
func (t *transport) limit(ctx context.Context, extra time.Duration) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, t.timeout+extra)
}
