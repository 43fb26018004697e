package main

import (
	"context"
	"math/rand"
	"sort"
	"sync"
	"time"
)

// A write follows a pause of one to two times this, which is etcd's heartbeat interval and longer
// than callsign's. So the cluster is quiet, and the writes are not in step with its heartbeats.
const quiet = 100 * time.Millisecond

type arrival struct {
	value int64
	at    time.Time
}

// An audience is a number of programs that watch one prefix. They have no sessions, whose
// heartbeats would keep the cluster busy.
type audience struct {
	programs []program
	arrivals chan arrival
	cancel   context.CancelFunc
	watches  sync.WaitGroup
}

// startAudience returns when all watches are established.
func startAudience(size int) *audience {
	watching, cancel := context.WithCancel(ctx)
	// Each watch may report the present value, and then the next one.
	a := &audience{arrivals: make(chan arrival, 2*size), cancel: cancel}
	report := func(value int64) { a.arrivals <- arrival{value, time.Now()} }
	for i := 0; i < size; i++ {
		p := must(connect())
		a.programs = append(a.programs, p)
		starting, established := context.WithCancel(ctx)
		a.watches.Add(1)
		go func() {
			defer a.watches.Done()
			p.watch(watching, *prefix+"/", established, report)
		}()
		<-starting.Done()
	}
	return a
}

// delay is the time from the call that writes a new value until the last program has it.
func (a *audience) delay(writer program, value int) time.Duration {
	write := func() { check(writer.put(name(0), value)) }
	return delayOfWrite(write, value, a.arrivals, len(a.programs))
}

// delayOfWrite pauses, and measures from the call of write until value has arrived count times.
func delayOfWrite(write func(), value int, arrivals <-chan arrival, count int) time.Duration {
	time.Sleep(quiet + time.Duration(rand.Int63n(int64(quiet))))
	began := time.Now()
	write()

	last := began
	for missing := count; missing > 0; {
		next := <-arrivals
		if next.value != int64(value) {
			continue
		}
		missing--
		if next.at.After(last) {
			last = next.at
		}
	}
	return last.Sub(began)
}

func (a *audience) stop() {
	a.cancel()
	a.watches.Wait()
	for _, p := range a.programs {
		p.close()
	}
}

// medianDelay is medianOfWrites with one program as the writer.
func medianDelay(measure func(writer program, value int) time.Duration) figures {
	writer := must(connect())
	defer writer.close()
	return medianOfWrites(func(value int) time.Duration { return measure(writer, value) })
}

// medianOfWrites calls measure with new values for the time of a run, and at least once.
func medianOfWrites(measure func(value int) time.Duration) figures {
	measure(1) // opens the writer's connections

	var delays []float64
	began := time.Now()
	for value := 2; len(delays) == 0 || time.Since(began).Seconds() < *seconds; value++ {
		delay := measure(value)
		delays = append(delays, delay.Seconds())
	}
	sort.Float64s(delays)
	return figures{"seconds": delays[len(delays)/2], "writes": float64(len(delays))}
}

// oneWatcher starts a new watcher for each write. Otherwise the member that one client happens to
// choose would decide the whole run.
func oneWatcher() figures {
	return medianDelay(func(writer program, value int) time.Duration {
		a := startAudience(1)
		defer a.stop()
		return a.delay(writer, value)
	})
}

func manyWatchers() figures {
	a := startAudience(watchers)
	defer a.stop()
	return medianDelay(a.delay)
}
