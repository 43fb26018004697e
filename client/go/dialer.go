package callsign

import (
	"bufio"
	"context"
	"crypto/tls"
	"net"
	"net/http/httptrace"
	"strings"
	"time"
)

// dialer connects to one endpoint.
type dialer struct {
	*endpoint
	tcp net.Dialer
	tls *tls.Config // nil for http
}

// dial continues with the other addresses of a host name if one refuses the handshake.
func (d *dialer) dial(ctx context.Context) (*connection, error) {
	d.hasAccepted.Store(false)
	var refusing []string
	var refusals []error
	for {
		c, err := d.connectAny(ctx, refusing, refusals)
		if err != nil {
			return nil, err
		}
		d.hasAccepted.Store(true)
		if d.tls != nil {
			settle := d.book.expect(ctx, c.address, patience)
			c.stream, err = d.handshake(ctx, c.tcp)
			settle(err)
		}
		if err == nil {
			c.limited.R = c.stream
			c.reader = bufio.NewReader(&c.limited)
			return c, nil
		}
		c.abort()
		refusing = append(refusing, c.address)
		refusals = append(refusals, err)
		if !isRefusedHandshake(err) || len(refusing) >= len(d.book.known()) {
			return nil, err
		}
	}
}

// isRefusedHandshake reads the text, because crypto/tls has no type for the alerts of a peer.
func isRefusedHandshake(err error) bool {
	if err == nil {
		return false
	}
	return strings.Contains(err.Error(), "tls: ") || strings.Contains(err.Error(), "x509: ")
}

// connectAny returns the first TCP connection that an address accepts, or else the first error. The
// next address is tried when one has failed or is silent. A concurrent lookup may add further ones.
// tried has the addresses that have already failed, and failures their errors.
func (d *dialer) connectAny(ctx context.Context, tried []string, failures []error) (*connection, error) {
	if d.book.isLiteral {
		return d.connect(ctx, d.book.host)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	lookup := d.book.refresh(ctx)
	resolved := lookup.done // nil once the book has the result
	results := make(chan dialResult)
	var nextAt time.Time
	ticker := time.NewTicker(patience / 4)
	defer ticker.Stop()
	for {
		_, untried := partition(d.book.known(), isOneOf(tried...))
		isIdle := len(failures) == len(tried)
		switch {
		case len(untried) > 0 && !time.Now().Before(nextAt):
			tried = append(tried, untried[0])
			nextAt = time.Now().Add(patience)
			go d.offer(ctx, untried[0], results)
		case len(tried) == 0 && resolved == nil:
			return nil, lookup.err
		case len(tried) > 0 && isIdle && (resolved == nil || time.Since(lookup.began) >= patience):
			return nil, failures[0]
		}
		select {
		case result := <-results:
			if result.err == nil {
				return result.connection, nil
			}
			failures = append(failures, result.err)
			nextAt = time.Now()
		case <-resolved:
			resolved = nil
		case <-ticker.C:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// offer connects to an address, and closes the connection if ctx ends before it is taken.
func (d *dialer) offer(ctx context.Context, address string, results chan<- dialResult) {
	c, err := d.connect(ctx, address)
	select {
	case results <- dialResult{c, err}:
	case <-ctx.Done():
		if err == nil {
			c.abort()
		}
	}
}

func (d *dialer) connect(ctx context.Context, address string) (*connection, error) {
	settle := d.book.expect(ctx, address, patience)
	tcp, err := d.tcp.DialContext(ctx, "tcp", net.JoinHostPort(address, d.book.port))
	settle(err)
	if err != nil {
		return nil, err
	}
	return &connection{tcp: tcp, stream: tcp, address: address}, nil
}

// handshake reports to an [httptrace.ClientTrace] in ctx, as the dial does.
func (d *dialer) handshake(ctx context.Context, tcp net.Conn) (*tls.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, d.tcp.Timeout)
	defer cancel()
	trace := httptrace.ContextClientTrace(ctx)
	if trace != nil && trace.TLSHandshakeStart != nil {
		trace.TLSHandshakeStart()
	}
	secured := tls.Client(tcp, d.tls)
	err := secured.HandshakeContext(ctx)
	if trace != nil && trace.TLSHandshakeDone != nil {
		trace.TLSHandshakeDone(secured.ConnectionState(), err)
	}
	return secured, err
}
