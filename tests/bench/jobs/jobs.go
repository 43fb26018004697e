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
	watchers   = 100  // programs that watch one name
)

// ../jobs_client.py has the same jobs, up to "takeover".
var jobs = map[string]func() figures{
	"one-put":      func() figures { return puts(1, 1) },
	"put":          func() figures { return puts(1, goroutines) },
	"get":          func() figures { return gets(1) },
	"register":     registrations,
	"lock":         func() figures { return lockCycles(1) },
	"contended":    func() figures { return lockCycles(rivals) },
	"shards":       holdShards,
	"takeover":     func() figures { return takeOver(stop) },
	"handover":     func() figures { return takeOver(releaseEach) },
	"write":        guardedWrites,
	"read":         reads,
	"programs-put": func() figures { return puts(goroutines, goroutines) },
	"programs-get": func() figures { return gets(goroutines) },
	"watcher":      oneWatcher,
	"watchers":     manyWatchers,
	"list-group":   func() figures { return listsOfNames(100, program.list) },
	"list-names":   func() figures { return listsOfNames(10000, program.list) },
	"list-values":  listsOfValues,
	"follow":       func() figures { return listsOfNames(10000, program.follow) },
	"quiet":        quietProgram,
	"busy-lists":   busyLists,
	"busy-writes":  busyWrites,
	"fleet":        runFleet,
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

func startAll(count int) []program {
	programs := make([]program, count)
	for i := range programs {
		programs[i] = must(start())
	}
	return programs
}

func stopAll(programs []program) {
	parallel(len(programs), func(i int) { stop(programs[i], nil) })
}

// puts divides the workers among count programs.
func puts(count, workers int) figures {
	programs := startAll(count)
	defer stopAll(programs)
	return rate(workers, func(worker, number int) {
		check(programs[worker%count].put(name(number%names), number))
	})
}

// gets divides the goroutines among count programs.
func gets(count int) figures {
	programs := startAll(count)
	defer stopAll(programs)
	parallel(goroutines, func(worker int) {
		for number := worker; number < names; number += goroutines {
			check(programs[worker%count].put(name(number), number))
		}
	})
	return rate(goroutines, func(worker, number int) {
		check(programs[worker%count].get(name(number % names)))
	})
}

var checkpoint = bytes.Repeat([]byte("0123456789abcdef"), 64)

// valueKey is the same in each run, so that the runs stay within the quota.
func valueKey(number int) string {
	return "/values/" + strconv.Itoa(number%names)
}

func guardedWrites() figures {
	p := must(start())
	held := must(p.lock(name(0)))
	defer stop(p, []lock{held})
	return rate(goroutines, func(_, number int) { check(held.write(valueKey(number), checkpoint)) })
}

func reads() figures {
	p := must(start())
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

func registrations() figures {
	p := must(start())
	defer stop(p, nil)
	return rate(goroutines, func(_, number int) { check(p.register(name(number))) })
}

// lockCycles lets count programs lock and unlock one name.
func lockCycles(count int) figures {
	programs := startAll(count)
	defer stopAll(programs)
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

func holdShards() figures {
	p := must(start())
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
func takeOver(leave func(program, []lock)) figures {
	holder := must(start())
	standby := must(start())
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
