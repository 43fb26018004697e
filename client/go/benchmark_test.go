package callsign_test

import (
	"context"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"callsign.example/callsign"
	"callsign.example/callsign/callsigntest"
)

func cpuTime(b *testing.B) time.Duration {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		b.Fatal(err)
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// measure makes b.N calls, each with another name, and also reports the CPU time of the client.
func measure(b *testing.B, goroutines int, call func(name string) error) {
	var calls atomic.Int64
	var workers sync.WaitGroup
	b.ReportAllocs()
	before := cpuTime(b)
	for range goroutines {
		workers.Go(func() {
			for n := calls.Add(1); n <= int64(b.N); n = calls.Add(1) {
				if err := call(strconv.FormatInt(n, 10)); err != nil {
					b.Error(err)
					return
				}
			}
		})
	}
	workers.Wait()
	b.ReportMetric(float64(cpuTime(b)-before)/float64(b.N), "cpu-ns/op")
}

// BenchmarkCalls uses TLS and a token.
func BenchmarkCalls(b *testing.B) {
	ctx, c := context.Background(), callsigntest.Start(b, callsigntest.Secure(), callsigntest.Replicas(1)).Client()
	s, err := c.NewSession(ctx, callsign.SessionOptions{})
	if err != nil {
		b.Fatal(err)
	}
	defer s.Close()
	if _, err := c.Put(ctx, "a", 1, 1); err != nil {
		b.Fatal(err)
	}
	run := func(title string, goroutines int, call func(name string) error) {
		b.Run(title, func(b *testing.B) { measure(b, goroutines, call) })
	}
	run("Put", 64, func(name string) error { _, err := c.Put(ctx, name, 1, 1); return err })
	run("Get", 64, func(string) error { _, err := c.Get(ctx, "a"); return err })
	run("SessionPut", 64, func(name string) error { _, err := s.Put(ctx, name, 1); return err })
	run("Lock", 1, func(string) error {
		l, err := s.Lock(ctx, "lock")
		if err != nil {
			return err
		}
		return l.Release(ctx)
	})
}
