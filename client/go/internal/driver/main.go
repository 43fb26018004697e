//go:build linux

// Driver exposes the client to the conformance suite. Except for the wall clock, it uses only the
// public API.
//
//	driver put NAME NODE PROCESS [if-absent] | get NAME | remove NAME | list PREFIX
//	driver watch PREFIX [OPTION...] | node ID | session TTL_MS ADDRESS ZONE
//	driver elect NAME TTL_MS | locks TTL_MS [NODE] | lead TTL_MS | lookups | writes | settings
//
// It reads the CALLSIGN_* variables, and the time limit of a call from DRIVER_TIMEOUT_MS.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"time"
	"unsafe"

	"callsign.example/callsign"
)

func main() {
	log.SetFlags(0)
	followFakeTime()
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	defer stop()
	if len(os.Args) == 2 && os.Args[1] == "settings" {
		printSettings()
		return
	}
	cfg, err := callsign.ConfigFromEnv()
	if err != nil {
		log.Fatal(err)
	}
	if ms := os.Getenv("DRIVER_TIMEOUT_MS"); ms != "" {
		cfg.Timeout = time.Duration(number(ms)) * time.Millisecond
	}
	c, err := callsign.New(cfg)
	if err == nil {
		err = run(ctx, c, os.Args[1:])
	}
	if err != nil && ctx.Err() == nil {
		printFailure(err)
	}
}

func printFailure(err error) {
	var refused *callsign.RefusedError
	switch {
	case errors.Is(err, context.Canceled):
		fmt.Println("cancelled")
	case errors.Is(err, callsign.ErrUnknown):
		log.Print(err)
		fmt.Println("unknown")
	case errors.Is(err, callsign.ErrUnavailable):
		log.Print(err)
		fmt.Println("unavailable")
	case errors.Is(err, callsign.ErrNotFound):
		fmt.Println("not_found")
	case errors.As(err, &refused):
		fmt.Println("refused", refused.Code)
	default:
		log.Fatal(err)
	}
}

// printSettings does not connect.
func printSettings() {
	cfg, err := callsign.ConfigFromEnv()
	if err == nil {
		_, err = callsign.New(cfg)
	}
	if err != nil {
		fmt.Println("refused", err)
		return
	}
	fmt.Printf("%s\t%s\t%s\t%s\t%s\t%t\t%d\n", strings.Join(cfg.Endpoints, ","), cfg.TokenFile,
		cfg.CAFile, cfg.CertFile, cfg.KeyFile, cfg.InsecureToken, cfg.Timeout.Milliseconds())
}

func run(ctx context.Context, c *callsign.Client, args []string) error {
	is := func(command string, count int) bool { return len(args) == count+1 && args[0] == command }
	switch {
	case is("put", 3):
		return printEntry(c.Put(ctx, args[1], number(args[2]), number(args[3])))
	case is("put", 4) && args[4] == "if-absent":
		return printEntry(c.Put(ctx, args[1], number(args[2]), number(args[3]), callsign.IfAbsent()))
	case is("get", 1):
		return printEntry(c.Get(ctx, args[1]))
	case is("remove", 1):
		_, err := c.Remove(ctx, args[1])
		return printOK(err)
	case is("list", 1):
		entries, err := c.List(ctx, args[1])
		return printOK(err, len(entries))
	case is("watch", 1):
		return c.Watch(ctx, args[1], printEvent)
	case len(args) > 2 && args[0] == "watch":
		return watchWith(ctx, c, args[1], args[2:])
	case is("node", 1):
		node, err := c.Node(ctx, number(args[1]))
		return printOK(err, orDash(node.Address), orDash(node.Attributes["zone"]))
	case is("session", 3):
		return runSession(ctx, c, args[1], args[2], args[3])
	case is("locks", 1), is("locks", 2): // a session chooses its node id
		return runLocks(ctx, c, args[1])
	case is("lead", 1):
		return runLead(ctx, c, args[1])
	case is("lookups", 0):
		return runLookups(ctx, c)
	case is("writes", 0):
		return runWrites(ctx, c)
	case is("elect", 2):
		opts := callsign.LeadOptions{TTL: time.Duration(number(args[2])) * time.Millisecond}
		for {
			if err := c.Lead(ctx, args[1], opts, work); !errors.Is(err, callsign.ErrLeadershipLost) {
				return err
			}
		}
	}
	return errors.New("usage: driver put|get|remove|list|watch|node|session|elect|locks|lead ARGUMENT")
}

func runLookups(ctx context.Context, c *callsign.Client) error {
	fmt.Println("ready")
	lines := bufio.NewScanner(os.Stdin)
	for lines.Scan() {
		go func(name string) {
			_, err := c.Get(ctx, name)
			switch {
			case err == nil:
				fmt.Println("found", name)
			case errors.Is(err, callsign.ErrNotFound):
				fmt.Println("not_found", name)
			default:
				fmt.Println("failed", name, err)
			}
		}(lines.Text())
	}
	return lines.Err()
}

func runWrites(ctx context.Context, c *callsign.Client) error {
	fmt.Println("ready")
	lines := bufio.NewScanner(os.Stdin)
	for lines.Scan() {
		if err := printOK(write(ctx, c, strings.Fields(lines.Text()))); err != nil {
			printFailure(err)
		}
	}
	return lines.Err()
}

func write(ctx context.Context, c *callsign.Client, words []string) error {
	limit := time.Duration(number(words[len(words)-1])) * time.Millisecond
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	var err error
	switch words[0] {
	case "put":
		_, err = c.Put(ctx, words[1], 1, number(words[2]))
	case "remove":
		_, err = c.Remove(ctx, words[1])
	case "set":
		_, err = c.SetValue(ctx, words[1], []byte(words[2]))
	default:
		err = fmt.Errorf("%q is not put, remove or set", words[0])
	}
	return err
}

func printOK(err error, values ...any) error {
	if err == nil {
		fmt.Println(append([]any{"ok"}, values...)...)
	}
	return err
}

func printEntry(e callsign.Entry, err error) error {
	return printOK(err, e.NodeID, e.ProcessID, e.Revision)
}

func printEvent(e callsign.Event) {
	switch e.Kind {
	case callsign.EventPut:
		fmt.Println("put", e.Name, e.NodeID, e.ProcessID, e.Revision)
	case callsign.EventRemove:
		fmt.Println("remove", e.Name, e.Revision)
	case callsign.EventSynced:
		fmt.Println("synced")
	}
}

func watchWith(ctx context.Context, c *callsign.Client, prefix string, options []string) error {
	has := map[string]bool{}
	for _, option := range options {
		has[option] = true
	}
	if has["session"] {
		if _, err := c.NewSession(ctx, callsign.SessionOptions{}); err != nil {
			return err
		}
	}
	opts := callsign.WatchOptions{Exact: has["exact"], WithNode: has["addresses"], WithValues: has["values"]}
	return c.WatchWith(ctx, prefix, opts, func(e callsign.NodeEvent) {
		isOutage := e.Kind == callsign.EventDisconnected || e.Kind == callsign.EventReconnected
		switch {
		case isOutage && has["outages"]:
			fmt.Println(e.Kind)
		case e.Kind == callsign.EventSet:
			fmt.Println("set", e.Value.Key, string(e.Value.Data), e.Revision)
		case e.Kind == callsign.EventUnset:
			fmt.Println("unset", e.Value.Key, e.Revision)
		case e.Kind == callsign.EventPut && opts.WithNode:
			fmt.Println("put", e.Name, e.NodeID, e.ProcessID, e.Revision, orDash(e.Address),
				orDash(e.Attributes["zone"]))
		default:
			printEvent(e.Event)
		}
	})
}

func orDash(text string) string {
	if text == "" {
		return "-"
	}
	return text
}

func runSession(ctx context.Context, c *callsign.Client, ttlMS, address, zone string) error {
	s, err := c.NewSession(ctx, callsign.SessionOptions{
		TTL:        time.Duration(number(ttlMS)) * time.Millisecond,
		Address:    address,
		Attributes: map[string]string{"zone": zone},
		OnNameLost: func(name string, _ error) { fmt.Println("lost", name) },
		OnError:    func(err error) { fmt.Println("error", err) },
	})
	if err != nil {
		return err
	}
	fmt.Println("node", s.NodeID())
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		callCtx, stop := signal.NotifyContext(ctx, syscall.SIGUSR1)
		err := change(callCtx, s, strings.Fields(lines.Text()))
		stop()
		if err := printOK(err); err != nil {
			printFailure(err)
		}
	}
	return s.Close()
}

func change(ctx context.Context, s *callsign.Session, words []string) error {
	var err error
	switch {
	case words[0] == "zone":
		err = s.SetAttributes(ctx, map[string]string{"zone": words[1]})
	case words[0] == "remove":
		_, err = s.Remove(ctx, words[1], number(words[2]))
	case len(words) > 3:
		_, err = s.Put(ctx, words[1], number(words[2]), callsign.IfAbsent())
	default:
		_, err = s.Put(ctx, words[1], number(words[2]))
	}
	return err
}

// work reads the clock before it checks the leadership, so each printed time is within it.
func work(ctx context.Context, token uint64) error {
	for {
		now := monotonicNanoseconds()
		if err := ctx.Err(); err != nil {
			return err
		}
		fmt.Println("work", token, now)
		time.Sleep(20 * time.Millisecond)
	}
}

func monotonicNanoseconds() int64 {
	const clockMonotonic = 1
	var ts syscall.Timespec
	_, _, errno := syscall.RawSyscall(syscall.SYS_CLOCK_GETTIME, clockMonotonic, uintptr(unsafe.Pointer(&ts)), 0)
	if errno != 0 {
		log.Fatal(errno)
	}
	return ts.Nano()
}

func number(s string) uint64 {
	n, err := strconv.ParseUint(s, 10, 64)
	if err != nil {
		log.Fatal(err)
	}
	return n
}
