package callsign_test

import (
	"bufio"
	"context"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"callsign.example/callsign"
)

// serveBytes responds to each request with the given bytes, and counts the connections.
func serveBytes(t *testing.T, response string, closes bool) (*callsign.Client, *atomic.Int32) {
	listener := ok(net.Listen("tcp", "127.0.0.1:0"))(t)
	t.Cleanup(func() { listener.Close() })
	var connections atomic.Int32
	serve := func(conn net.Conn) {
		defer conn.Close()
		for reader := bufio.NewReader(conn); ; {
			if _, err := http.ReadRequest(reader); err != nil {
				return
			}
			if _, err := io.WriteString(conn, response); err != nil || closes {
				return
			}
		}
	}
	go func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			connections.Add(1)
			go serve(conn)
		}
	}()
	return newClient(t, callsign.Config{Endpoints: []string{listener.Addr().String()}, Timeout: limit}), &connections
}

func TestConnectionsAreReusedOnlyAfterCompleteResponses(t *testing.T) {
	t.Parallel()
	sized := fmt.Sprintf("HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s", len(entryJSON), entryJSON)
	chunked := fmt.Sprintf("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n%x\r\n%s\r\n0\r\n\r\n", len(entryJSON), entryJSON)
	for name, test := range map[string]struct {
		response    string
		closes      bool
		connections int32
	}{
		"sized":             {sized, false, 1},
		"chunked":           {chunked, false, 1},
		"interim":           {"HTTP/1.1 103 Early Hints\r\n\r\n" + sized, false, 1},
		"connection: close": {strings.Replace(sized, "\r\n", "\r\nConnection: close\r\n", 1), false, 3},
		"until the end":     {"HTTP/1.0 200 OK\r\n\r\n" + entryJSON, true, 3},
		"silently closed":   {sized, true, 3},
		"surplus response":  {sized + strings.Replace(sized, "200", "500", 1), false, 3},
	} {
		c, connections := serveBytes(t, test.response, test.closes)
		for range 3 {
			ok(c.Get(testContext(t), "a"))(t)
		}
		if connections.Load() != test.connections {
			t.Errorf("%s: %d connections", name, connections.Load())
		}
	}
}

// It is not parallel: the child of another test would keep the server's sockets open until its exec.
func TestWriteToClosedConnectionHasNoEffect(t *testing.T) {
	server := httptest.NewServer(reply(200, entryJSON))
	c := newClient(t, callsign.Config{Endpoints: []string{server.URL}, Timeout: limit})
	ok(c.Get(testContext(t), "a"))(t)
	server.Close()
	time.Sleep(2 * time.Millisecond) // a connection is checked only after a millisecond
	result(c.Put(testContext(t), "a", 1, 2))(t, "unavailable")
}

func TestTokenWithLineBreakIsNotSent(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(reply(200, entryJSON))
	defer server.Close()
	c := newClient(t, callsign.Config{Endpoints: []string{server.URL}, Token: "abc\n"})
	result(c.Get(testContext(t), "a"))(t, "unavailable")
}

func TestNewConnectionOutlastsItsFirstRequest(t *testing.T) {
	t.Parallel()
	var cancelCall atomic.Value
	var ports sync.Map
	returned := make(chan struct{})
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, isReused := ports.LoadOrStore(r.RemoteAddr, true); !isReused {
			cancelCall.Load().(context.CancelFunc)()
			select {
			case <-returned:
			case <-r.Context().Done():
			}
		}
		reply(200, entryJSON)(w, r)
	}))
	defer server.Close()
	defer close(returned)
	ca := t.TempDir() + "/ca"
	replaceFile(t, ca, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})))
	c := ok(callsign.New(callsign.Config{Endpoints: []string{server.URL}, CAFile: ca}))(t)
	defer c.Close()
	eventually(t, "a lookup succeeds", func() bool {
		ctx, cancel := context.WithCancel(testContext(t))
		cancelCall.Store(cancel)
		_, err := c.Get(ctx, "a")
		select {
		case returned <- struct{}{}:
		default:
		}
		return err == nil
	})
}

// Without Close, the handshake would continue for the client's timeout.
func TestCloseEndsTheDialOfARunningCall(t *testing.T) {
	t.Parallel()
	silent := ok(net.Listen("tcp", "127.0.0.1:0"))(t)
	defer silent.Close()
	c := newClient(t, callsign.Config{Endpoints: []string{"https://" + silent.Addr().String()}, Timeout: 2 * limit})
	for name, call := range map[string]func(context.Context) error{
		"Get":   func(ctx context.Context) error { return errorOf(c.Get(ctx, "a")) },
		"Watch": func(ctx context.Context) error { return c.Watch(ctx, "", func(callsign.Event) {}) },
	} {
		cancel, errs := background(t, call)
		conn := ok(silent.Accept())(t)
		defer conn.Close()
		c.Close()
		cancel()
		receive(t, "the end of "+name, errs)
		result(nil, conn.SetReadDeadline(time.Now().Add(limit)))(t, "ok")
		if _, err := io.ReadAll(conn); errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatal("the handshake has outlasted", name)
		}
	}
}
