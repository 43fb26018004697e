// Candidate competes for names in environment 1 until it is killed, and prints when it works.
//
//	candidate lead NAME...   with Client.Lead
//	candidate lock NAME...   with Session.Lock, two at a time; not with the build tag "lockless"
//	candidate http NAME...   with plain HTTP, as docs/locks.md describes
//	candidate work NAME      one turn, as the command of `callsign run`
//
// Each line is "works TOKEN TIME NAME NODE", with the time in nanoseconds of CLOCK_MONOTONIC. NODE
// is 0 if the node has no other lock. CALLSIGN_ENDPOINTS has the replicas.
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

// candidate.py has the same values, and ../applications.go the same environment and lease.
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

	exitUnavailable = 4
)

var modes = map[string]func(names []string) error{
	"lead": leadForever, "http": competeOverHTTP, "work": workAsCommand,
}

func main() {
	log.SetFlags(log.Lmicroseconds)
	if len(os.Args) < 3 || modes[os.Args[1]] == nil {
		log.Fatal("usage: candidate lead|lock|http|work NAME...")
	}
	rand.Seed(time.Now().UnixNano())
	if err := modes[os.Args[1]](os.Args[2:]); err != nil {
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

// work takes one turn. It reads the clock before each check, so a pause cannot make it print a time
// at which it had no right to work.
func work(name string, node, token uint64, holds func() bool) {
	end := monotonic() + step + upTo(shortTurnMax)
	if rand.Intn(100) < longPercent {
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
		fmt.Println("works", token, int64(now), name, node)
		time.Sleep(step)
	}
}

// workAsCommand ignores SIGTERM, so `callsign run` has to kill it in time.
func workAsCommand(names []string) error {
	signal.Ignore(syscall.SIGTERM)
	token, err := strconv.ParseUint(os.Getenv("CALLSIGN_REVISION"), 10, 64)
	if err != nil {
		return err
	}
	work(names[0], 0, token, func() bool { return true })
	return nil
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
		if err != nil && !expected {
			return err
		}
	}
}

func leadOnce(c *callsign.Client, name string) error {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	patience := time.AfterFunc(upTo(patienceMax), cancel)
	defer patience.Stop()
	lead := func(leading context.Context, token uint64) error {
		patience.Stop()
		work(name, 0, token, func() bool { return leading.Err() == nil })
		return nil
	}
	return c.Lead(ctx, name, callsign.LeadOptions{TTL: ttl}, lead)
}
