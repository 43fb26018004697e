// Package callsign is a client of callsign, a replicated name registry.
//
// A [Client] reads and writes names and values. A [Session] keeps names registered while the program
// runs, and takes locks.
// [Client.Lead] elects one leader among programs, and [Client.Watch] follows changes.
//
// # Errors
//
// A request goes to one replica after the other until one decides it. A write is applied at most
// once, however often it is sent. A failed request returns exactly one of these:
//
//   - [ErrNotFound]: the name is definitely not registered.
//   - [*RefusedError]: the request was refused and had no effect.
//   - [ErrUnavailable]: no replica decided the request, and it had no effect.
//   - [ErrUnknown]: the write may have been applied, or may still be.
//
// If the context ended the request, the last two also match the error of the context. Test for
// ErrUnknown first: a cancelled write may have been applied. But a write whose call has returned never
// replaces a later change by the same client.
//
// # Time limits
//
// A request is retried until the deadline of its context. Without a deadline, [Config].Timeout
// applies. If no endpoint accepts a connection, the request fails immediately. A client runs up to
// 64 requests and 256 waiting claims at a time; further ones wait, within their time limit.
// Heartbeats, locks and watches never wait for them.
package callsign

import (
	"net/url"
	"strconv"
)

// Client sends requests about one environment of a cluster. It is safe for concurrent use.
type Client struct {
	t   *transport
	env uint64
}

// New returns a client for environment 1. It reads the files in cfg, but does not connect.
func New(cfg Config) (*Client, error) {
	t, err := newTransport(cfg)
	if err != nil {
		return nil, err
	}
	return &Client{t: t, env: 1}, nil
}

// FromEnv returns a client with the configuration of [ConfigFromEnv].
func FromEnv() (*Client, error) {
	cfg, err := ConfigFromEnv()
	if err != nil {
		return nil, err
	}
	return New(cfg)
}

// InEnvironment returns a client for the names of another environment. It shares the connections
// of c.
func (c *Client) InEnvironment(id uint64) *Client {
	return &Client{t: c.t, env: id}
}

// Close closes idle connections and those that are being opened. It stops retrying the releases of
// closed sessions, ended leases and finished elections. It does not end calls, sessions, elections or
// watches; a running call closes its connections when it returns.
func (c *Client) Close() {
	c.t.background.stop()
	c.t.surveyor.rest()
	c.t.credentials.pools().closeIdle()
}

// query returns the environment and the given pairs of name and value as query parameters.
func (c *Client) query(pairs ...string) url.Values {
	q := url.Values{"env_id": {decimal(c.env)}}
	for i := 0; i < len(pairs); i += 2 {
		q.Set(pairs[i], pairs[i+1])
	}
	return q
}

func decimal(n uint64) string { return strconv.FormatUint(n, 10) }
