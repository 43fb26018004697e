package callsign

// The goroutine of a request writes to its connection and reads the response itself. http.Transport
// passes each request through two further goroutines, which takes more CPU time than the request.

import (
	"bufio"
	"context"
	"errors"
	"io"
	"math"
	"net"
	"net/http"
	"os"
	"strconv"
	"strings"
	"time"
)

const (
	headerBytesMax = 1 << 20 // of a response
	// trustedIdleMax is the time after a response in which a connection is used without a check.
	trustedIdleMax = time.Millisecond
)

var errBadHeader = errors.New("a header has a control character")

// connection carries one HTTP/1.1 request at a time.
type connection struct {
	tcp, stream  net.Conn // stream is tcp, or TLS on it
	address      string   // as in the address book
	limited      io.LimitedReader
	reader       *bufio.Reader
	idleSince    time.Time // zero if it was never idle
	lane         lane      // of its last request
	hasResponded bool
}

// isUsable reports whether the other side has left an idle connection open. A write on a closed one
// would get an unknown outcome, though it had no effect.
func (c *connection) isUsable() bool {
	if time.Since(c.idleSince) < trustedIdleMax {
		return true
	}
	if !c.hasNewHandshake() {
		return isSilent(c.tcp)
	}
	// Session tickets may follow a handshake, and only TLS can read them.
	if c.tcp.SetReadDeadline(time.Now().Add(time.Millisecond)) != nil {
		return false
	}
	_, err := c.stream.Read(make([]byte, 1))
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		return false
	}
	return c.tcp.SetReadDeadline(time.Time{}) == nil
}

func (c *connection) hasNewHandshake() bool {
	return c.stream != c.tcp && !c.hasResponded
}

// abort closes the connection without blocking, and interrupts its request.
func (c *connection) abort() { c.tcp.Close() }

func (c *connection) close() { c.stream.Close() }

// exchange sends a request, and returns the response without reading its body.
func (c *connection) exchange(method string, message []byte) (*http.Response, error) {
	// A server may refuse a request and close the connection before it has read everything.
	_, writeErr := c.stream.Write(message)
	var req *http.Request // nil stands for all methods whose response has a body
	if method == http.MethodHead {
		req = &http.Request{Method: method}
	}
	c.limited.N = headerBytesMax
	resp, err := http.ReadResponse(c.reader, req)
	for err == nil && resp.StatusCode/100 == 1 {
		resp, err = http.ReadResponse(c.reader, req)
	}
	if err != nil {
		return nil, err
	}
	c.limited.N = math.MaxInt64
	resp.Close = resp.Close || writeErr != nil
	return resp, nil
}

// roundTrip sends a request, and counts the copies that may have arrived. There are two if a
// connection that was idle ends without a response. The caller closes the body.
func (p *pool) roundTrip(ctx context.Context, r *request, message []byte) (_ *http.Response, copies int, _ error) {
	for {
		c, err := p.take(ctx, r.lane)
		if err != nil {
			return nil, copies, err
		}
		if !r.brake.admit() {
			p.give(c, true)
			return nil, copies, errStopped
		}
		copies++
		exchange := p.exchange
		if c.hasNewHandshake() && r.hold == 0 && r.lane != laneStream {
			exchange = p.exchangeToEnd
		}
		began := time.Now()
		settle := p.dialer.book.expect(ctx, c.address, r.hold+patience)
		resp, err := exchange(ctx, c, r, message)
		settle(err)
		if err == nil {
			return resp, copies, nil
		}
		if ctx.Err() != nil {
			if silence := time.Since(began); silence >= r.hold+patience {
				p.closeIdle(silence) // they may be dead too
			}
			return nil, copies, err
		}
		wasStale := !c.idleSince.IsZero() && c.limited.N == headerBytesMax
		if !wasStale || copies == 2 {
			return nil, copies, err
		}
	}
}

// exchange passes the connection to the body of the response, or closes it.
func (p *pool) exchange(ctx context.Context, c *connection, r *request, message []byte) (*http.Response, error) {
	stop := context.AfterFunc(ctx, c.abort)
	sent := leaseClock()
	resp, err := c.exchange(r.method, message)
	if err != nil {
		stop()
		p.give(c, false)
		return nil, err
	}
	resp.Body = &responseBody{
		content: resp.Body, pool: p, connection: c, address: c.address, stop: stop, sent: sent,
		isLast: resp.Close, hasEnded: resp.Body == http.NoBody,
	}
	return resp, nil
}

// exchangeToEnd is exchange, but if ctx ends, it awaits the response in the background and keeps the
// connection. Otherwise, a time limit that suffices only for the handshake would waste each one.
func (p *pool) exchangeToEnd(ctx context.Context, c *connection, r *request, message []byte) (*http.Response, error) {
	extended, abort := context.WithCancel(context.Background())
	var resp *http.Response
	result := make(chan error)
	go func() {
		var err error
		resp, err = p.exchange(extended, c, r, message)
		select {
		case result <- err:
			<-ctx.Done() // the caller reads the body
		case <-ctx.Done():
			if err == nil {
				_, _ = io.CopyN(io.Discard, resp.Body, bodyBytesMax)
				resp.Body.Close()
			}
		}
		abort()
	}()
	select {
	case err := <-result:
		return resp, err
	case <-ctx.Done():
		wait, cancel := context.WithTimeout(p.owner.draining.context(), silenceMax)
		context.AfterFunc(wait, abort)
		context.AfterFunc(extended, cancel)
		return nil, ctx.Err()
	}
}

// responseBody returns its connection to the pool when it is closed.
type responseBody struct {
	content    io.Reader
	pool       *pool
	connection *connection // nil after Close
	address    string      // of the connection
	stop       func() bool // false if the context has aborted the connection
	isLast     bool        // the server closes the connection
	hasEnded   bool
	sent       time.Duration // on leaseClock: just before the request was written
	era        *era          // in which the response counts
}

func (b *responseBody) Read(p []byte) (int, error) {
	n, err := b.content.Read(p)
	if err == io.EOF {
		b.hasEnded = true
	}
	return n, err
}

func (b *responseBody) Close() error {
	if c := b.connection; c != nil {
		b.connection = nil
		isOpen := b.stop()
		b.pool.give(c, isOpen && b.hasEnded && !b.isLast && c.reader.Buffered() == 0)
	}
	return nil
}

// demoteSender lets new connections try the address that has sent the response last.
func (b *responseBody) demoteSender() { b.pool.dialer.book.demote(b.address) }

// leaveSender closes the idle connections to the address that has sent the response.
func (b *responseBody) leaveSender() {
	b.pool.closeMatching(func(c *connection) bool { return c.address == b.address })
}

// reject closes the connections to an address whose response does not count.
func (b *responseBody) reject() {
	b.demoteSender()
	b.isLast = true
	b.Close()
	b.leaveSender()
}

// message returns the bytes of a request.
func (r *request) message(to *endpoint, named naming, token string) ([]byte, error) {
	query := r.query.Encode()
	if named.isParameter {
		query = strings.TrimPrefix(query+"&cluster="+named.cluster, "&")
	}
	m := make([]byte, 0, 400+len(r.path)+len(query)+len(token)+len(r.body))
	m = appendAll(m, r.method, " ", r.path)
	if query != "" {
		m = appendAll(m, "?", query)
	}
	m = appendAll(m, " HTTP/1.1\r\nHost: ", to.host, "\r\nUser-Agent: callsign-go\r\n")
	if version := *to.version.Load(); version != "" {
		m = appendAll(m, "Callsign-Members: ", version, "\r\n")
	}
	if named.cluster != "" && !named.isParameter {
		m = appendAll(m, "Callsign-Cluster: ", named.cluster, "\r\n")
	}
	for name, value := range r.header {
		if hasControl(value) {
			return nil, errBadHeader
		}
		if value != "" {
			m = appendAll(m, name, ": ", value, "\r\n")
		}
	}
	if hasControl(token) {
		return nil, errBadHeader
	}
	if token != "" {
		m = appendAll(m, "Authorization: Bearer ", token, "\r\n")
	}
	if r.key != "" {
		m = appendAll(m, "Idempotency-Key: ", r.key, "\r\n")
	}
	if r.stamp.number != 0 {
		m = appendAll(m, "Callsign-Writer: ", r.stamp.id, " ", decimal(r.stamp.number), " ", decimal(r.stamp.floor), "\r\n")
	}
	if r.sequence != 0 {
		m = appendAll(m, "Callsign-Sequence: ", decimal(r.sequence), "\r\n")
	}
	if r.isRaw {
		m = appendAll(m, "Content-Type: ", valueType, "\r\n")
	} else if r.body != nil {
		m = appendAll(m, "Content-Type: application/json\r\n")
	}
	if r.body != nil || r.method == http.MethodPost {
		m = appendAll(m, "Content-Length: ", strconv.Itoa(len(r.body)), "\r\n")
	}
	m = appendAll(m, "\r\n")
	return append(m, r.body...), nil
}

func appendAll(b []byte, parts ...string) []byte {
	for _, part := range parts {
		b = append(b, part...)
	}
	return b
}

func hasControl(value string) bool {
	return strings.IndexFunc(value, func(r rune) bool { return (r < ' ' && r != '\t') || r == 0x7f }) >= 0
}
