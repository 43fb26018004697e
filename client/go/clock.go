package callsign

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"encoding/hex"
	"time"
)

// sleep waits for d, and reports whether ctx is still active.
func sleep(ctx context.Context, d time.Duration) bool {
	return sleepOrWake(ctx, d, nil)
}

// sleepOrWake is sleep, but also ends when wake delivers a value.
func sleepOrWake(ctx context.Context, d time.Duration, wake <-chan struct{}) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-ctx.Done():
	case <-timer.C:
	case <-wake:
	}
	return ctx.Err() == nil
}

// notify leaves a value in wake, which has a buffer of one.
func notify(wake chan<- struct{}) {
	select {
	case wake <- struct{}{}:
	default:
	}
}

// acquire puts a value into a semaphore, unless it is full until ctx ends.
func acquire(ctx context.Context, semaphore chan<- struct{}) bool {
	select {
	case semaphore <- struct{}{}:
		return true
	default:
	}
	select {
	case semaphore <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}

// hiddenDeadline ends with its context, but shows no deadline. So each request gets the default
// time limit, and its failure is seen long before a distant deadline.
type hiddenDeadline struct{ context.Context }

func (hiddenDeadline) Deadline() (time.Time, bool) { return time.Time{}, false }

// backoff returns a random pause that grows with the number of failures, up to a second.
func backoff(failures int) time.Duration {
	d := time.Second
	if failures < 5 {
		d = 50 * time.Millisecond << failures
	}
	return between(d/2, d)
}

// between returns a random time in a range.
func between(low, high time.Duration) time.Duration {
	return low + time.Duration(random()%uint64(high-low+1))
}

func random() uint64 {
	var b [8]byte
	rand.Read(b[:]) // it never fails
	return binary.LittleEndian.Uint64(b[:])
}

// randomKey returns an Idempotency-Key.
func randomKey() string {
	var b [16]byte
	rand.Read(b[:]) // it never fails
	return hex.EncodeToString(b[:])
}

// randomID returns an id from 1 to 2^53-1. JavaScript misreads larger ones.
func randomID() uint64 { return 1 + random()%(1<<53-1) }
