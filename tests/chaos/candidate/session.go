package main

import (
	"context"
	"errors"
	"log"
	"os"
	"sync"

	"callsign.example/callsign"
)

const locksAtOnce = 2

// lockForever exits if there is no session at the start, or the operator has ended it.
func lockForever(names []string) error {
	c, err := newClient()
	if err != nil {
		return err
	}
	s, err := c.NewSession(context.Background(), callsign.SessionOptions{TTL: ttl})
	if isOutage(err) {
		os.Exit(exitUnavailable)
	}
	if err != nil {
		return err
	}
	var all sync.WaitGroup
	for i := 0; i < locksAtOnce; i++ {
		all.Add(1)
		go func() {
			defer all.Done()
			lockUntilEnded(s, names)
		}()
	}
	all.Wait()
	_ = s.Close() // if this fails, the lease expires
	return nil
}

func isOutage(err error) bool {
	return errors.Is(err, callsign.ErrUnavailable) || errors.Is(err, callsign.ErrUnknown) ||
		errors.Is(err, context.DeadlineExceeded)
}

func lockUntilEnded(s *callsign.Session, names []string) {
	for {
		err := lockOnce(s, nextName(names))
		if errors.Is(err, callsign.ErrSessionEnded) {
			return
		}
		if err != nil && !isOutage(err) {
			log.Fatalf("candidate lock: %v", err)
		}
	}
}

func lockOnce(s *callsign.Session, name string) error {
	ctx, cancel := context.WithTimeout(context.Background(), upTo(patienceMax))
	defer cancel()
	lock, err := s.Lock(ctx, name)
	if err != nil {
		return err
	}
	work(name, s.NodeID(), lock.Token(), func() bool { return lock.Context().Err() == nil })
	// This context may have ended. The session has to complete the release also then.
	return lock.Release(ctx)
}
