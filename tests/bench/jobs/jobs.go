package main

import (
	"bytes"
	"log"
	"math"
	"runtime"
	"strconv"
	"sync/atomic"
	"time"
)

const (
	goroutines = 64   // of the jobs with names
	names      = 1000 // that puts and gets use
	rivals     = 16   // programs that compete for one lock
)

// ../jobs_client.py has the same jobs, except for the last four.
var jobs = map[string]func(start func() program) figures{
	"one-put":   func(start func() program) figures { return puts(start(), 1) },
	"put":       func(start func() program) figures { return puts(start(), goroutines) },
	"get":       gets,
	"register":  registrations,
	"lock":      func(start func() program) figures { return lockCycles(start, 1) },
	"contended": func(start func() program) figures { return lockCycles(start, rivals) },
	"shards":    holdShards,
	"takeover":  func(start func() program) figures { return takeOver(start, stop) },
	"handover":  func(start func() program) figures { return takeOver(start, releaseEach) },
	"write":     guardedWrites,
	"read":      reads,
	"fleet":     runFleet,
}

func name(number int) string {
	return *prefix + "/" + strconv.Itoa(number)
}

// rate repeats step in each worker. Each call gets a new number. The first tenth of a second opens
// the connections, and is not measured.
func rate(workers int, step func(worker, number int)) figures {
	var numbers atomic.Int64
	repeat := func(duration time.Duration) float64 {
		first, began := numbers.Load(), time.Now()
		parallel(workers, func(worker int) {
			for time.Since(began) < duration {
				step(worker, int(numbers.Add(1)))
			}
		})
		return float64(numbers.Load()-first) / time.Since(began).Seconds()
	}
	repeat(100 * time.Millisecond)
	return figures{"rate": repeat(time.Duration(*seconds * float64(time.Second)))}
}

func puts(p program, workers int) figures {
	defer stop(p, nil)
	return rate(workers, func(_, number int) { check(p.put(name(number%names), number)) })
}

func gets(start func() program) figures {
	p := start()
	defer stop(p, nil)
	parallel(goroutines, func(worker int) {
		for number := worker; number < names; number += goroutines {
			check(p.put(name(number), number))
		}
	})
	return rate(goroutines, func(_, number int) { check(p.get(name(number % names))) })
}

var checkpoint = bytes.Repeat([]byte("0123456789abcdef"), 64)

// valueKey is the same in each run, so that the runs stay within the quota.
func valueKey(number int) string {
	return "/values/" + strconv.Itoa(number%names)
}

func guardedWrites(start func() program) figures {
	p := start()
	held := must(p.lock(name(0)))
	defer stop(p, []lock{held})
	return rate(goroutines, func(_, number int) { check(held.write(valueKey(number), checkpoint)) })
}

func reads(start func() program) figures {
	p := start()
	held := must(p.lock(name(0)))
	defer stop(p, []lock{held})
	parallel(goroutines, func(worker int) {
		for number := worker; number < names; number += goroutines {
			check(held.write(valueKey(number), checkpoint))
		}
	})
	return rate(goroutines, func(_, number int) {
		if !bytes.Equal(must(p.read(valueKey(number))), checkpoint) {
			log.Fatal("a value has changed")
		}
	})
}

func registrations(start func() program) figures {
	p := start()
	defer stop(p, nil)
	return rate(goroutines, func(_, number int) { check(p.register(name(number))) })
}

// lockCycles lets count programs lock and unlock one name.
func lockCycles(start func() program, count int) figures {
	programs := make([]program, count)
	for i := range programs {
		programs[i] = start()
		defer stop(programs[i], nil)
	}
	var holders atomic.Int32
	return rate(count, func(worker, _ int) {
		held := must(programs[worker].lock(name(0)))
		if holders.Add(1) != 1 {
			log.Fatal("two programs hold one lock")
		}
		runtime.Gosched()
		holders.Add(-1)
		check(held.release())
	})
}

// takeShards asks for all shards at the same time, and returns when it has them.
func takeShards(p program) []lock {
	locks := make([]lock, *shards)
	parallel(len(locks), func(i int) { locks[i] = must(p.lock(name(i))) })
	return locks
}

func holdShards(start func() program) figures {
	p := start()
	idleMB := peakMB()
	began := time.Now()
	locks := takeShards(p)
	result := figures{"seconds": time.Since(began).Seconds(), "descriptors": descriptors()}

	pause("holding")
	result["descriptors"] = math.Max(result["descriptors"], descriptors())
	result["idle_mb"], result["mb"] = idleMB, peakMB()

	// A lock is lost if the client says so, or if the cluster no longer has it.
	for _, held := range locks {
		if held.lost() {
			result["lost"]++
		}
	}
	missing := len(locks) - must(p.count(*prefix+"/"))
	result["lost"] = math.Max(result["lost"], float64(missing))
	stop(p, locks)
	return result
}

func stop(p program, locks []lock) {
	check(p.stop(locks))
}

func releaseAll(locks []lock) {
	parallel(len(locks), func(i int) { check(locks[i].release()) })
}

func releaseEach(p program, locks []lock) {
	releaseAll(locks)
	stop(p, nil)
}

// takeOver measures from the moment at which a holder begins to leave until a standby has all shards.
func takeOver(start func() program, leave func(program, []lock)) figures {
	holder, standby := start(), start()
	locks := takeShards(holder)

	var taken []lock
	finished := make(chan time.Time, 1)
	go func() {
		taken = takeShards(standby)
		finished <- time.Now()
	}()
	pause("waiting")

	began := time.Now()
	leave(holder, locks)
	took := (<-finished).Sub(began)
	stop(standby, taken)
	return figures{"seconds": took.Seconds()}
}
