//go:build linux

package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"callsign.example/callsign"
)

// attempt is one call of Lock or TryLock, and the work that follows it.
type attempt struct {
	name              string
	wait, work        context.Context
	cancelWait, leave context.CancelFunc
	lock              atomic.Pointer[callsign.Lock]
}

func runLocks(ctx context.Context, c *callsign.Client, ttlMS string) error {
	s, err := c.NewSession(ctx, callsign.SessionOptions{TTL: time.Duration(number(ttlMS)) * time.Millisecond})
	if err != nil {
		return err
	}
	fmt.Println("ready")
	attempts := map[string]*attempt{}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		verb, name, _ := strings.Cut(lines.Text(), " ")
		switch verb {
		case "lock":
			attempts[name] = begin(ctx, name, s.Lock)
		case "try":
			attempts[name] = begin(ctx, name, s.TryLock)
		case "save":
			name, text, _ := strings.Cut(name, " ")
			go attempts[name].save(ctx, text)
		case "load":
			loadValue(ctx, c, name)
		case "cancel":
			attempts[name].cancelWait()
		case "release":
			attempts[name].leave()
		}
	}
	return s.Close()
}

func runLead(ctx context.Context, c *callsign.Client, ttlMS string) error {
	opts := callsign.LeadOptions{TTL: time.Duration(number(ttlMS)) * time.Millisecond}
	fmt.Println("ready")
	lines := bufio.NewScanner(os.Stdin)
	for lines.Scan() {
		verb, name, _ := strings.Cut(lines.Text(), " ")
		opts.ReportsStart = verb == "prepare"
		err := c.Lead(ctx, name, opts, func(ctx context.Context, token uint64) error {
			fmt.Println("held", name, token, monotonicNanoseconds())
			if opts.ReportsStart {
				lines.Scan()
			}
			callsign.ReportStart(ctx)
			callsign.ReportStart(ctx)
			<-ctx.Done()
			printLoss(name, callsign.Cause(ctx))
			return nil
		})
		if !errors.Is(err, callsign.ErrLeadershipLost) {
			fmt.Println("failed", name, err)
		}
	}
	return lines.Err()
}

func begin(ctx context.Context, name string, take func(context.Context, string) (*callsign.Lock, error)) *attempt {
	a := &attempt{name: name}
	a.wait, a.cancelWait = context.WithCancel(ctx)
	a.work, a.leave = context.WithCancel(ctx)
	go func() {
		lock, err := take(a.wait, name)
		var refused *callsign.RefusedError
		switch {
		case err == nil:
			a.hold(lock)
		case errors.Is(err, context.Canceled):
			fmt.Println("cancelled", name)
		case errors.As(err, &refused) && (refused.Code == "name_taken" || refused.Code == "name_claimed"):
			fmt.Println("taken", name)
		default:
			fmt.Println("failed", name, err)
		}
		<-a.work.Done()
		fmt.Println("released", name)
	}()
	return a
}

func (a *attempt) hold(lock *callsign.Lock) {
	a.lock.Store(lock)
	fmt.Println("held", a.name, lock.Token(), monotonicNanoseconds())
	select {
	case <-a.work.Done():
	case <-lock.Context().Done():
		printLoss(a.name, callsign.Cause(lock.Context()))
		<-a.work.Done()
	}
	_ = lock.Release(context.Background()) // the session retries it
}

func (a *attempt) save(ctx context.Context, text string) {
	if _, err := a.lock.Load().SetValue(ctx, a.name, []byte(text)); err != nil {
		fmt.Println("unsaved", a.name, err)
		return
	}
	fmt.Println("saved", a.name)
}

func loadValue(ctx context.Context, c *callsign.Client, key string) {
	value, err := c.GetValue(ctx, key)
	if err != nil {
		fmt.Println("unloaded", key, err)
		return
	}
	fmt.Println("loaded", key, value.Revision, string(value.Data))
}

func printLoss(name string, cause error) {
	for word, kind := range map[string]error{
		"removed": callsign.ErrNameRemoved, "lease_ended": callsign.ErrLeaseEnded, "no_proof": callsign.ErrNoProof,
	} {
		if errors.Is(cause, kind) {
			fmt.Println("lost", name, monotonicNanoseconds(), word)
		}
	}
}
