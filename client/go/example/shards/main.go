// Shards shares 200 shards among its instances, and takes over those of a dead one.
//
//	shards [-ttl 10s]
//
// Each instance registers as a member and watches the others. The list of members decides who
// should have a shard. The locks decide who has it, so no shard has two owners while lists differ.
// Each shard has a checkpoint, at which its next owner continues.
package main

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"strconv"
	"sync"
	"syscall"
	"time"

	"callsign.example/callsign"
)

const shardCount = 200

func main() {
	ttl := flag.Duration("ttl", 10*time.Second, "the time until the shards of a dead instance move")
	flag.Parse()
	client, err := callsign.FromEnv()
	if err != nil {
		log.Fatal(err)
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	defer stop()
	for ctx.Err() == nil { // The cluster may be down when the program starts.
		if err := run(ctx, client, *ttl); ctx.Err() == nil {
			log.Print(err)
			time.Sleep(time.Second)
		}
	}
}

func run(ctx context.Context, client *callsign.Client, ttl time.Duration) error {
	session, err := client.NewSession(ctx, callsign.SessionOptions{TTL: ttl})
	if err != nil {
		return err
	}
	defer session.Close()
	self := fmt.Sprint("members/", session.NodeID())
	if _, err := session.Put(ctx, self, uint64(os.Getpid())); err != nil {
		return err
	}

	w := &workers{client: client, session: session}
	defer w.stop()
	// This runs first, so the others already wait for each shard when it is released.
	defer leave(session, self)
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
			w.assign(func(shard int) bool { return ownerOf(shard, members) == self })
		}
	})
}

func leave(session *callsign.Session, self string) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	if _, err := session.Remove(ctx, self, uint64(os.Getpid())); err != nil {
		log.Printf("leaving the group: %v", err) // The name also ends with the session.
	}
}

// ownerOf uses rendezvous hashing: the member with the highest score gets the shard. So only the
// shards of a member that comes or goes have to move.
func ownerOf(shard int, members map[string]bool) (owner string) {
	var highest uint64
	for member := range members {
		sum := sha256.Sum256([]byte(fmt.Sprint(member, " ", shard)))
		if score := binary.BigEndian.Uint64(sum[:]); score >= highest {
			owner, highest = member, score
		}
	}
	return owner
}

// workers has a goroutine for each shard that this instance should have.
type workers struct {
	client  *callsign.Client
	session *callsign.Session
	cancel  [shardCount]context.CancelFunc // nil without a goroutine
	running sync.WaitGroup
}

func (w *workers) assign(isMine func(shard int) bool) {
	for shard, cancel := range w.cancel {
		wanted := isMine(shard)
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
	w.running.Go(func() {
		for ctx.Err() == nil {
			if err := w.own(ctx, shard); err != nil && ctx.Err() == nil {
				log.Printf("shard %d: %v", shard, err)
				time.Sleep(time.Second)
			}
		}
	})
}

func (w *workers) stop() {
	w.assign(func(int) bool { return false })
	w.running.Wait()
}

// own waits for a shard, and works on it until ctx ends or the lock is lost.
func (w *workers) own(ctx context.Context, shard int) error {
	key := fmt.Sprint("shards/", shard)
	lock, err := w.session.Lock(ctx, key)
	if err != nil {
		return err
	}
	defer lock.Release(context.Background())
	offset, err := w.checkpoint(lock.Context(), key)
	if err != nil {
		return err
	}
	fmt.Println("start", shard, lock.Token(), offset)
	defer func() { fmt.Println("stop", shard, lock.Token(), offset) }()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-lock.Context().Done():
			return callsign.Cause(lock.Context())
		case <-time.After(time.Second): // stands for one step of the work
		}
		// The cluster refuses this once the lock is lost, even if this process was frozen.
		if _, err := lock.SetValue(lock.Context(), key, []byte(strconv.Itoa(offset+1))); err != nil {
			return err
		}
		offset++
	}
}

// checkpoint returns the number of steps that earlier owners have completed.
func (w *workers) checkpoint(ctx context.Context, key string) (int, error) {
	value, err := w.client.GetValue(ctx, key)
	if errors.Is(err, callsign.ErrNotFound) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(string(value.Data))
}
