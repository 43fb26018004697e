// Shards shares 200 shards evenly among its instances, and takes over those of a dead one.
//
//	shards [-ttl 10s]
//
// Each instance registers as a member and watches the others. The list of members decides who
// should have a shard. The locks decide who has it, so no shard has two owners while lists differ.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"callsign.example/callsign"
)

const shardCount = 200

func main() {
	ttl := flag.Duration("ttl", 10*time.Second, "the time until the shards of a dead instance move")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	defer stop()
	if err := run(ctx, *ttl); !errors.Is(err, context.Canceled) {
		log.Fatal(err)
	}
}

func run(ctx context.Context, ttl time.Duration) error {
	client, err := callsign.FromEnv()
	if err != nil {
		return err
	}
	session, err := client.NewSession(ctx, callsign.SessionOptions{TTL: ttl})
	if err != nil {
		return err
	}
	defer session.Close()
	self := fmt.Sprint("members/", session.NodeID())
	if _, err := session.Put(ctx, self, uint64(os.Getpid())); err != nil {
		return err
	}

	w := &workers{session: session}
	defer w.stop()
	members, synced := map[string]bool{}, false
	return client.Watch(ctx, "members/", func(e callsign.Event) {
		switch e.Kind {
		case callsign.EventPut:
			members[e.Name] = true
		case callsign.EventRemove:
			delete(members, e.Name)
		case callsign.EventSynced:
			synced = true
		}
		if synced {
			w.assign(share(members, self))
		}
	})
}

// share returns the shards of a member, from first to before end. It has none if it is not listed.
func share(members map[string]bool, self string) (first, end int) {
	if !members[self] {
		return 0, 0
	}
	rank := 0
	for member := range members {
		if member < self {
			rank++
		}
	}
	return rank * shardCount / len(members), (rank + 1) * shardCount / len(members)
}

// workers has a goroutine for each shard that this instance should have.
type workers struct {
	session *callsign.Session
	cancel  [shardCount]context.CancelFunc // nil without a goroutine
	running sync.WaitGroup
}

func (w *workers) assign(first, end int) {
	for shard, cancel := range w.cancel {
		wanted := first <= shard && shard < end
		if wanted && cancel == nil {
			w.start(shard)
		}
		if !wanted && cancel != nil {
			cancel()
			w.cancel[shard] = nil
		}
	}
}

func (w *workers) start(shard int) {
	ctx, cancel := context.WithCancel(context.Background())
	w.cancel[shard] = cancel
	w.running.Add(1)
	go func() {
		defer w.running.Done()
		for ctx.Err() == nil {
			if err := w.own(ctx, shard); err != nil && ctx.Err() == nil {
				log.Printf("shard %d: %v", shard, err)
				time.Sleep(time.Second)
			}
		}
	}()
}

func (w *workers) stop() {
	w.assign(0, 0)
	w.running.Wait()
}

// own waits for a shard, and works on it until ctx ends or the lock is lost.
func (w *workers) own(ctx context.Context, shard int) error {
	lock, err := w.session.Lock(ctx, fmt.Sprint("shards/", shard))
	if err != nil {
		return err
	}
	fmt.Println("start", shard, lock.Token()) // Real work sends the token with each write.
	select {
	case <-ctx.Done():
	case <-lock.Context().Done():
	}
	fmt.Println("stop", shard, lock.Token())
	return lock.Release(context.Background())
}
