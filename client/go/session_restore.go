package callsign

import (
	"context"
	"sync"
	"time"
)

// restoreWidth is how many names a session restores at a time. It leaves half of laneRequest to the
// program.
const restoreWidth = 32

// keepNames completes undecided changes, and registers the names of earlier epochs again.
func (s *Session) keepNames(ctx context.Context) {
	for sleepOrWake(ctx, time.Hour, s.tend) {
		for failures := 0; ; failures++ {
			err := s.restoreNames(ctx)
			s.health.note(ctx, dutyNames, err)
			if err == nil || !sleep(ctx, backoff(failures)) {
				break
			}
		}
	}
}

// restoreNames makes one pass over the names that need it, and stops at the first failure. The
// order is random, so a name that always fails does not keep the others waiting.
func (s *Session) restoreNames(ctx context.Context) error {
	var workers sync.WaitGroup
	running := make(chan struct{}, restoreWidth)
	failure := make(chan error, 1)
	for name := range s.unsettledNames() {
		running <- struct{}{}
		if len(failure) > 0 {
			break
		}
		workers.Add(1)
		go func(name string) {
			defer workers.Done()
			if err := s.restoreName(ctx, name); err != nil {
				select {
				case failure <- err:
				default:
				}
			}
			<-running
		}(name)
	}
	workers.Wait()
	close(failure)
	return <-failure
}

func (s *Session) unsettledNames() map[string]bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	names := map[string]bool{}
	for name, kept := range s.names {
		if kept.epoch < s.lease.epoch {
			names[name] = true
		}
	}
	for name, t := range s.turns {
		if t.pending != nil {
			names[name] = true
		}
	}
	return names
}

// restoreName returns an error if the name needs another pass.
func (s *Session) restoreName(ctx context.Context, name string) error {
	// A call of the program may have the turn for a long time.
	wait, cancel := context.WithTimeout(ctx, s.c.t.timeout)
	defer cancel()
	t, err := s.takeTurn(wait, name)
	if err != nil {
		return err
	}
	defer s.endTurn(name, t)
	if err := s.settle(ctx, t); err != nil {
		return err
	}
	ch, needed := s.restoration(name)
	if !needed {
		return nil
	}
	_, err = s.begin(ctx, t, ch)
	if holder := refusal(err).Current; holder != nil && holder.NodeID == s.id && holder.ProcessID != ch.op.processID {
		err = s.replaceRestored(ctx, t, ch.op, err)
	}
	if _, needed := s.restoration(name); needed {
		return err
	}
	return nil // a refusal was reported as the loss of the name
}

// replaceRestored follows a put that was refused because of another process of this node. A restore
// may have brought back an earlier one of the session. It gives the lease the revision of the names,
// so a newer entry is that of another program.
func (s *Session) replaceRestored(ctx context.Context, t *turn, put Op, taken error) error {
	node, err := s.c.getNode(ctx, s.id, "")
	if err != nil {
		return err
	}
	revision := refusal(taken).Current.Revision
	ch := change{op: PutOp(put.name, s.id, put.processID, IfRevision(revision)), automatic: true}
	if revision <= node.Revision {
		_, err = s.begin(ctx, t, ch)
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.record(&ch, taken)
	return taken
}

// restoration returns the change that a name needs if it is from an earlier epoch.
func (s *Session) restoration(name string) (_ change, needed bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	kept, ok := s.names[name]
	if !ok || kept.epoch >= s.lease.epoch {
		return change{}, false
	}
	if name == attributesKey {
		return change{op: Op{name: name}, attributes: s.attributes, automatic: true}, true
	}
	return change{op: PutOp(name, s.id, kept.processID, IfAbsent()), automatic: true, isTrial: true}, true
}
