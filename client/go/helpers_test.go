package callsign_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"testing"
	"time"

	"callsign.example/callsign"
	"callsign.example/callsign/callsigntest"
)

// limit is how long a test waits for something that must happen.
const limit = 40 * time.Second

// TestMain fails if a goroutine of the client outlives the tests.
func TestMain(m *testing.M) {
	status := m.Run()
	var stacks string
	if status == 0 && !poll(func() bool {
		buf := make([]byte, 1<<20)
		stacks = string(buf[:runtime.Stack(buf, true)])
		return !strings.Contains(stacks, "callsign.example/callsign.")
	}) {
		fmt.Println("leaked goroutines:\n" + stacks)
		status = 1
	}
	os.Exit(status)
}

func poll(done func() bool) bool {
	for end := time.Now().Add(limit); !done(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(end) {
			return false
		}
	}
	return true
}

func eventually(t *testing.T, what string, done func() bool) {
	t.Helper()
	if !poll(done) {
		t.Fatal("timed out waiting until", what)
	}
}

func testContext(t *testing.T) context.Context { return timeout(t, 2*limit) }

func timeout(t *testing.T, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), d)
	t.Cleanup(cancel)
	return ctx
}

func receive[T any](t *testing.T, what string, ch <-chan T) T {
	t.Helper()
	select {
	case v := <-ch:
		return v
	case <-time.After(limit):
		t.Fatal("timed out waiting for", what)
		panic("unreachable")
	}
}

// ok returns a function that returns v, or fails the test if there is an error.
func ok[T any](v T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}

// outcome names all classes that err matches, so a comparison also shows that they are distinct.
func outcome(err error) string {
	var classes []string
	var refused *callsign.RefusedError
	for name, class := range map[string]error{
		"not_found": callsign.ErrNotFound, "unavailable": callsign.ErrUnavailable, "unknown": callsign.ErrUnknown,
	} {
		if errors.Is(err, class) {
			classes = append(classes, name)
		}
	}
	if errors.As(err, &refused) && errors.Is(err, callsign.ErrRefused) {
		classes = append(classes, "refused "+refused.Code)
	}
	if err == nil {
		return "ok"
	}
	return strings.Join(classes, "+")
}

// result returns a function that checks the outcome of a call.
func result(_ any, err error) func(*testing.T, string) {
	return func(t *testing.T, want string) {
		t.Helper()
		if got := outcome(err); got != want {
			t.Fatalf("got %q (%v), want %q", got, err, want)
		}
	}
}

// background runs f until the test ends or stop is called.
func background(t *testing.T, f func(context.Context) error) (stop func(), errs <-chan error) {
	ctx, cancel := context.WithCancel(context.Background())
	done, results := make(chan struct{}), make(chan error, 1)
	go func() {
		defer close(done)
		results <- f(ctx)
	}()
	t.Cleanup(func() {
		cancel()
		receive(t, "the end of a goroutine", done)
	})
	return cancel, results
}

type watch struct {
	t      *testing.T
	events chan callsign.Event
}

func startWatch(t *testing.T, c *callsign.Client, prefix string) watch {
	w := watch{t, make(chan callsign.Event, 1000)}
	background(t, func(ctx context.Context) error {
		return c.Watch(ctx, prefix, func(e callsign.Event) { w.events <- e })
	})
	return w
}

// expect checks the next events, each given as "KIND NAME". It skips unexpected reports of outages.
func (w watch) expect(wanted ...string) (e callsign.Event) {
	w.t.Helper()
	for len(wanted) > 0 {
		e = receive(w.t, wanted[0], w.events)
		if got := strings.TrimSpace(string(e.Kind) + " " + e.Name); got == wanted[0] {
			wanted = wanted[1:]
		} else if e.Kind != callsign.EventDisconnected && e.Kind != callsign.EventReconnected {
			w.t.Fatalf("got the event %q, want %q", got, wanted[0])
		}
	}
	return e
}

// revoke ends a lease immediately, whereas Sandbox.Expire waits for its TTL.
func revoke(t *testing.T, box *callsigntest.Sandbox, nodeID uint64) {
	t.Helper()
	command(t, box, "node", "down", "--force", fmt.Sprint(nodeID))
}

// command runs callsign, and returns its standard output.
func command(t *testing.T, box *callsigntest.Sandbox, args ...string) string {
	t.Helper()
	cmd := exec.Command(callsigntest.Command(), append(args, "--timeout", "40")...)
	cmd.Env = box.Environ()
	return output(t, cmd)
}

func output(t *testing.T, cmd *exec.Cmd) string {
	t.Helper()
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%v: %v\n%s%s", cmd.Args, err, out, &stderr)
	}
	return strings.TrimSpace(string(out))
}

// newClient returns a client that reaches loopback by its host name.
func newClient(t *testing.T, cfg callsign.Config) *callsign.Client {
	t.Helper()
	cfg.Endpoints = strings.Fields(strings.ReplaceAll(strings.Join(cfg.Endpoints, " "), "127.0.0.1", "localhost"))
	c := ok(callsign.New(cfg))(t)
	t.Cleanup(c.Close)
	return c
}

// replaceFile changes a file in one step.
func replaceFile(t *testing.T, path, text string) {
	t.Helper()
	result(nil, os.WriteFile(path+".new", []byte(text), 0o600))(t, "ok")
	result(nil, os.Rename(path+".new", path))(t, "ok")
}

func registered(t *testing.T, c *callsign.Client, name string) func() bool {
	return func() bool { _, err := c.Get(testContext(t), name); return err == nil }
}

func newSession(t *testing.T, c *callsign.Client, opts callsign.SessionOptions) *callsign.Session {
	t.Helper()
	s := ok(c.NewSession(testContext(t), opts))(t)
	t.Cleanup(func() { s.Close() })
	return s
}
