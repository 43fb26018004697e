package main

import (
	"context"
	"fmt"
	"log"
	"sort"
	"sync/atomic"
	"time"
)

const (
	busyGoroutines = 600
	callTimeout    = 5 * time.Second
	quietPause     = 50 * time.Millisecond
)

// keepBusy repeats call in all goroutines until the caller lets it stop. Calls may fail.
func keepBusy(call func(ctx context.Context, worker int) error) figures {
	var done atomic.Int64
	go parallel(busyGoroutines, func(worker int) {
		for {
			limited, cancel := context.WithTimeout(ctx, callTimeout)
			if call(limited, worker) == nil {
				done.Add(1)
			}
			cancel()
		}
	})
	time.Sleep(time.Duration(*seconds * float64(time.Second) / 2)) // the backlog builds up
	done.Store(0)
	began := time.Now()
	pause("busy")
	return figures{"busy_rate": float64(done.Load()) / time.Since(began).Seconds()}
}

func busyLists() figures {
	p := must(connect())
	parallel(goroutines, func(worker int) {
		for number := worker; number < names; number += goroutines {
			check(p.set(ctx, fmt.Sprint("/settings/", number), make([]byte, 1000)))
		}
	})
	return keepBusy(func(ctx context.Context, _ int) error {
		_, err := p.listValues(ctx, "/settings/")
		return err
	})
}

func busyWrites() figures {
	p := must(connect())
	data := make([]byte, 16000)
	return keepBusy(func(ctx context.Context, worker int) error {
		return p.set(ctx, fmt.Sprint("/bulk/", worker), data)
	})
}

func saveAndRead(p program) error {
	limited, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if err := p.set(limited, "/offset", []byte("1")); err != nil {
		return err
	}
	_, err := p.read("/offset")
	return err
}

// quietProgram holds a lock, and now and then saves a checkpoint and reads it.
func quietProgram() figures {
	p := must(start())
	held := must(p.lock(name(0)))
	check(saveAndRead(p))
	pause("quiet")

	result := figures{}
	var delays []float64
	for first := time.Now(); time.Since(first).Seconds() < *seconds; time.Sleep(quietPause) {
		began := time.Now()
		if err := saveAndRead(p); err != nil {
			log.Print(err)
			result["failed"]++
		}
		delays = append(delays, time.Since(began).Seconds())
	}
	sort.Float64s(delays)
	result["seconds"] = delays[len(delays)/2]
	if held.lost() {
		result["lost"] = 1
	}
	return result
}
