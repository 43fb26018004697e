// Candidate competes for names in environment 1 until it is killed, and prints when it works.
//
//	candidate lead NAME...   with Client.Lead
//	candidate lock NAME...   with Session.Lock, two at a time
//	candidate http NAME...   with plain HTTP, as docs/locks.md describes
//	candidate work NAME      one turn, as the command of `callsign run`
//	candidate serve|hang|idle NAME FILE   the same with a health check; see checked.go
//	candidate service NAME FILE           works until SIGTERM; see service.go
//	candidate stall NAME FILE             a service that never finishes its start
//
// Each line is "EVENT TOKEN TIME NAME NODE", with the time in nanoseconds of CLOCK_MONOTONIC. NODE
// is 0 if the node has no other lock. CALLSIGN_ENDPOINTS has the replicas. EVENT is "works" for each
// step, then a conduct of ../records.go, and "left" when Lead has returned. A service prints
// "starts" until its first step.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"math/rand"
	"os"
	"os/signal"
	"strconv"
	"syscall"
	"time"
	"unsafe"

	"callsign.example/callsign"
)

// The other candidates have the same values, and ../applications.go the same environment and
// lease.
const (
	envID = 1
	ttl   = 3 * time.Second

	step = 20 * time.Millisecond
	// The work continues this long after the last successful check. Otherwise a connected holder
	// would stop before even an early successor begins.
	windDown = 200 * time.Millisecond

	shortTurnMax = 200 * time.Millisecond
	longTurn     = 2 * ttl // a holder that misses a loss works beyond the guarantee
	longPercent  = 40
	patienceMax  = 3 * ttl // then the candidate cancels its request
	restMax      = 1500 * time.Millisecond

	reportedName   = "reported" // has only short turns
	drainedName    = "drained"  // likewise
	failurePercent = 40
	cancelPercent  = 20

	exitUnavailable = 4
	exitPlanned     = 9
)

type plannedError struct{}

func (plannedError) Error() string { return "secret" }

var modes = map[string]func(names []string) error{
	"lead": leadForever, "lock": lockForever, "http": competeOverHTTP, "work": workAsCommand,
	"serve": serve, "hang": hang, "idle": idle, "service": serveUntilStopped, "stall": stall,
}

func main() {
	log.SetFlags(log.Lmicroseconds)
	if len(os.Args) < 3 || modes[os.Args[1]] == nil {
		log.Fatal("usage: candidate lead|lock|http|work NAME... | serve|hang|idle|service|stall NAME FILE")
	}
	rand.Seed(time.Now().UnixNano())
	err := modes[os.Args[1]](os.Args[2:])
	if errors.Is(err, plannedError{}) {
		os.Exit(exitPlanned)
	}
	if err != nil {
		log.Fatalf("candidate %s: %v", os.Args[1], err)
	}
}

func upTo(max time.Duration) time.Duration { return time.Duration(rand.Int63n(int64(max))) }

// nextName rests first, so that candidates that do not queue can win.
func nextName(names []string) string {
	time.Sleep(upTo(restMax))
	return names[rand.Intn(len(names))]
}

func monotonic() time.Duration {
	const clockMonotonic = 1
	var t syscall.Timespec
	syscall.Syscall(syscall.SYS_CLOCK_GETTIME, clockMonotonic, uintptr(unsafe.Pointer(&t)), 0)
	return time.Duration(t.Nano())
}

func say(event, name string, node, token uint64, at time.Duration) {
	fmt.Println(event, token, int64(at), name, node)
}

func announce(event, name string, token uint64) { say(event, name, 0, token, monotonic()) }

// finish chooses the result of a turn.
func finish(name string, token uint64) error {
	if rand.Intn(100) < failurePercent {
		announce("fails", name, token)
		return plannedError{}
	}
	announce("succeeds", name, token)
	return nil
}

// work takes one turn. It reads the clock before each check, so a pause cannot make it print a time
// at which it had no right to work.
func work(name string, node, token uint64, holds func() bool) {
	end := monotonic() + step + upTo(shortTurnMax)
	if name != reportedName && name != drainedName && rand.Intn(100) < longPercent {
		end += longTurn
	}
	var allowed time.Duration
	for now := monotonic(); now < end; now = monotonic() {
		if holds() {
			allowed = now + windDown
		}
		if now >= allowed {
			return
		}
		say("works", name, node, token, now)
		time.Sleep(step)
	}
}

// workAsCommand ignores SIGTERM, so `callsign run` has to kill it in time.
func workAsCommand(names []string) error {
	signal.Ignore(syscall.SIGTERM)
	work(names[0], 0, commandToken(), func() bool { return true })
	return finish(names[0], commandToken())
}

func commandToken() uint64 {
	token, err := strconv.ParseUint(os.Getenv("CALLSIGN_REVISION"), 10, 64)
	if err != nil {
		log.Fatal(err)
	}
	return token
}

func newClient() (*callsign.Client, error) {
	c, err := callsign.FromEnv()
	if err != nil {
		return nil, err
	}
	return c.InEnvironment(envID), nil
}

func leadForever(names []string) error {
	c, err := newClient()
	if err != nil {
		return err
	}
	for {
		err := leadOnce(c, nextName(names))
		expected := errors.Is(err, context.Canceled) || errors.Is(err, callsign.ErrLeadershipLost)
		if err != nil && !expected && !errors.Is(err, plannedError{}) {
			return err
		}
	}
}

func leadOnce(c *callsign.Client, name string) error {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	patience := time.AfterFunc(upTo(patienceMax), cancel)
	defer patience.Stop()
	var led uint64
	lead := func(leading context.Context, token uint64) error {
		led = token
		isCancelled := !patience.Stop()
		work(name, 0, token, func() bool { return leading.Err() == nil })
		if isCancelled || rand.Intn(100) < cancelPercent {
			announce("cancels", name, token)
			cancel()
			return ctx.Err()
		}
		if leading.Err() != nil {
			announce("stops", name, token)
			return nil
		}
		return finish(name, token)
	}
	err := c.Lead(ctx, name, callsign.LeadOptions{TTL: ttl}, lead)
	if led != 0 {
		announce("left", name, led)
	}
	return err
}
