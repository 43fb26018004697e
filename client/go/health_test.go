package callsign_test

import (
	"context"
	"errors"
	"io"
	"log"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"callsign.example/callsign"
	"callsign.example/callsign/callsigntest"
)

// logLines is the output of a logger.
type logLines chan string

func (l logLines) Write(line []byte) (int, error) {
	l <- string(line)
	return len(line), nil
}

func captureLog(cfg *callsign.Config) logLines {
	lines := make(logLines, 100)
	cfg.Logger = log.New(lines, "", 0)
	return lines
}

// expect checks that the next line has all the parts.
func (l logLines) expect(t *testing.T, parts ...string) {
	t.Helper()
	line := receive(t, "a line of the log", l)
	for _, part := range parts {
		if !strings.Contains(line, part) {
			t.Fatalf("the log has %q, want %q in it", line, part)
		}
	}
}

func TestSessionReportsRevokedToken(t *testing.T) {
	t.Parallel()
	m, ctx := startManaged(t), testContext(t)
	lines, errs := captureLog(&m.cfg), make(chan error, 100)
	c := newClient(t, m.cfg)
	s := newSession(t, c, callsign.SessionOptions{TTL: 4 * time.Second, OnError: func(err error) { errs <- err }})
	ok(s.Put(ctx, "a", 1))(t)
	result(nil, s.Problem())(t, "ok")

	m.run("token", "revoke", "app")
	lines.expect(t, "warning", "session", "unauthorized")
	result(nil, receive(t, "OnError", errs))(t, "refused unauthorized")
	result(nil, s.Problem())(t, "refused unauthorized")
	eventually(t, "the lease has expired", func() bool { return m.run("list") == "" })

	replaceFile(t, m.cfg.TokenFile, m.run("token", "create", "next", "write"))
	lines.expect(t, "session", "recovered")
	ok(c.Get(ctx, "a"))(t)
	result(nil, s.Problem())(t, "ok")
	result(nil, s.Close())(t, "ok")
	if len(lines)+len(errs) != 0 || !errors.Is(s.Problem(), callsign.ErrSessionEnded) {
		t.Fatal(len(lines), len(errs), s.Problem())
	}
}

func TestWrongCAIsReportedUntilItIsReplaced(t *testing.T) {
	t.Parallel()
	box := callsigntest.Start(t, callsigntest.Secure(), callsigntest.Replicas(1))
	for name, run := range map[string]func(context.Context, *callsign.Client, func(error)) error{
		"candidate": func(ctx context.Context, c *callsign.Client, tell func(error)) error {
			work := func(ctx context.Context, _ uint64) error { <-ctx.Done(); return nil }
			return c.Lead(ctx, "leader", callsign.LeadOptions{TTL: time.Minute, OnError: tell}, work)
		},
		"watch": func(ctx context.Context, c *callsign.Client, tell func(error)) error {
			return c.Watch(ctx, "", func(e callsign.Event) {
				if e.Kind == callsign.EventDisconnected {
					tell(e.Err)
				}
			})
		},
	} {
		t.Run(name, func(t *testing.T) {
			cfg := box.Config()
			cfg.CAFile = t.TempDir() + "/ca"
			other, _ := newCertificate(t, 1)
			replaceFile(t, cfg.CAFile, other)
			lines, errs := captureLog(&cfg), make(chan error, 100)
			c := newClient(t, cfg)
			tell := func(err error) { errs <- err }

			deadline := newDeadline(t)
			_, ended := background(t, func(context.Context) error { return run(deadline, c, tell) })
			lines.expect(t, "warning", name, "certificate")
			result(nil, receive(t, "the report", errs))(t, "unavailable")
			deadline.pass()
			err := receive(t, "the end", ended)
			if !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "certificate") {
				t.Fatal(err)
			}

			stop, ended := background(t, func(ctx context.Context) error { return run(ctx, c, tell) })
			lines.expect(t, "warning", name, "certificate")
			replaceFile(t, cfg.CAFile, string(ok(os.ReadFile(box.CAFile))(t)))
			lines.expect(t, name, "recovered")
			stop()
			if receive(t, "the end", ended); len(lines) != 0 {
				t.Fatal(<-lines)
			}
		})
	}
}

// deadline is a context whose distant deadline passes when the test says so.
type deadline struct {
	context.Context
	pass context.CancelFunc
}

func newDeadline(t *testing.T) deadline {
	ctx, cancel := context.WithTimeout(context.Background(), time.Hour)
	t.Cleanup(cancel)
	return deadline{ctx, cancel}
}

func (d deadline) Value(any) any { return nil } // else derived contexts would ask the inner one

func (d deadline) Err() error {
	if d.Context.Err() != nil {
		return context.DeadlineExceeded
	}
	return nil
}

func TestCandidateReportsBeforeDistantDeadline(t *testing.T) {
	t.Parallel()
	g := newGate(t, problem(503, "no_leader"), func(*http.Request) bool { return false })
	cfg := callsign.Config{Endpoints: []string{g.url}, Timeout: time.Second}
	lines := captureLog(&cfg)
	c, deadline := newClient(t, cfg), newDeadline(t)
	_, ended := background(t, func(context.Context) error { return c.Lead(deadline, "a", callsign.LeadOptions{}, nil) })
	lines.expect(t, "warning", "candidate")
	deadline.pass()
	if err := receive(t, "the end", ended); !errors.Is(err, context.DeadlineExceeded) {
		t.Fatal(err)
	}
}

func TestTimeoutKeepsTheLastCause(t *testing.T) {
	t.Parallel()
	deadline := newDeadline(t)
	c := fake(t, sequence(hangUp, func(_ http.ResponseWriter, r *http.Request) {
		deadline.pass()
		<-r.Context().Done()
	}))
	_, err := c.Get(deadline, "a")
	if !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "EOF") {
		t.Fatal(err)
	}
}

func TestTimeoutNamesSilentEndpoint(t *testing.T) {
	t.Parallel()
	g := newGate(t, http.HandlerFunc(hangUp), func(*http.Request) bool { return true })
	c := newClient(t, callsign.Config{Endpoints: []string{g.url}})
	for _, err := range []error{
		c.Lead(timeout(t, 2*time.Second), "a", callsign.LeadOptions{}, nil),
		c.Watch(timeout(t, 100*time.Millisecond), "", func(callsign.Event) {}),
	} {
		if !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "no response") {
			t.Error(err)
		}
	}
}

func TestBlockedCallbacksDelayNothing(t *testing.T) {
	t.Parallel()
	box, ctx := callsigntest.Start(t, callsigntest.Replicas(1)), testContext(t)
	cfg := box.Config()
	stalled, logWriter := io.Pipe()
	defer stalled.Close()
	cfg.Logger = log.New(logWriter, "", 0)
	c := newClient(t, cfg)
	lost, unblock := make(chan string, 10), make(chan struct{})
	defer close(unblock)
	s := newSession(t, c, callsign.SessionOptions{
		TTL: 10 * time.Minute, OnNameLost: func(name string, _ error) { lost <- name; <-unblock },
	})
	for _, name := range []string{"taken/1", "taken/2", "kept"} {
		ok(s.Put(ctx, name, 1))(t)
	}
	for range 2 {
		revoke(t, box, s.NodeID())
		ok(c.Batch(ctx, callsign.PutOp("taken/1", 9, 9), callsign.PutOp("taken/2", 9, 9)))(t)
		ok(s.Put(ctx, "new", 1))(t)
		eventually(t, "the name is back", registered(t, c, "kept"))
		eventually(t, "the callback blocks", func() bool { return len(lost) == 1 })
	}
	closed := make(chan error)
	go func() { closed <- s.Close() }()
	result(nil, receive(t, "the end of Close", closed))(t, "ok")
	result(c.Get(ctx, "kept"))(t, "not_found")
}
