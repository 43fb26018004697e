package callsign

import (
	"context"
	"sync"
)

// queue calls functions of the program in order, on a goroutine that exists only while there are
// any. So a callback or a logger that blocks delays no heartbeat. The zero value is ready.
type queue struct {
	mu      sync.Mutex
	waiting []func()
	drained chan struct{} // closed when the goroutine ends; nil while there is none
	closed  bool
}

func (q *queue) add(f func()) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		return
	}
	q.waiting = append(q.waiting, f)
	if q.drained == nil {
		q.drained = make(chan struct{})
		go q.drain()
	}
}

func (q *queue) drain() {
	for f := q.take(); f != nil; f = q.take() {
		f()
	}
}

func (q *queue) take() func() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.waiting) == 0 {
		close(q.drained)
		q.waiting, q.drained = nil, nil
		return nil
	}
	f := q.waiting[0]
	q.waiting = q.waiting[1:]
	return f
}

// close waits until all calls have returned or ctx ends. It discards those that have not begun.
func (q *queue) close(ctx context.Context) {
	q.mu.Lock()
	q.closed = true
	drained := q.drained
	q.mu.Unlock()
	if drained == nil {
		return
	}
	select {
	case <-drained:
	case <-ctx.Done():
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.waiting = nil
}
