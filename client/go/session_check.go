package callsign

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"time"
)

// errOtherEpoch ends a check whose names may be missing because of a lost lease, a restore or a move.
// The next heartbeat notices that too, and the session registers them again.
var errOtherEpoch = errors.New("the names belong to an earlier epoch")

// nameCheck finds the names of a session that another client has replaced or removed. It belongs to
// one goroutine, so that its lookups delay no heartbeat.
type nameCheck struct {
	s            *Session
	epoch        int
	namesChanged uint64          // of the heartbeat that has filled unchecked
	unchecked    map[string]bool // were kept or being changed at that time
}

// checkNames continues the check after each heartbeat.
func (s *Session) checkNames(ctx context.Context) {
	check := nameCheck{s: s}
	for sleepOrWake(ctx, time.Hour, s.renewed) {
		if err := check.run(ctx); err == nil || permanent(err) { // the heartbeats report outages
			s.health.note(ctx, dutyCheck, err)
		}
	}
}

func (c *nameCheck) run(ctx context.Context) error {
	l, names := c.begin()
	for len(names) > 0 {
		batch := takeLookup(names)
		losses, err := c.findLosses(ctx, l, batch)
		if err != nil {
			return err
		}
		c.conclude(batch, losses)
	}
	return nil
}

// begin returns the lease, and those of the unchecked names that are registered under it and not being
// changed.
func (c *nameCheck) begin() (lease, map[string]keptName) {
	s := c.s
	s.mu.Lock()
	defer s.mu.Unlock()
	if c.epoch != s.lease.epoch { // registering the names again finds the lost ones
		*c = nameCheck{s: s, epoch: s.lease.epoch}
	}
	if c.namesChanged != s.lease.namesChanged {
		c.namesChanged = s.lease.namesChanged
		c.unchecked = map[string]bool{}
		for name := range s.names {
			c.unchecked[name] = true
		}
		for name := range s.turns {
			c.unchecked[name] = true
		}
		delete(c.unchecked, attributesKey)
	}
	names := map[string]keptName{}
	for name := range c.unchecked {
		kept, isKept := s.names[name]
		switch {
		case s.turns[name] != nil:
		case !isKept:
			delete(c.unchecked, name)
		case kept.epoch == c.epoch:
			names[name] = kept
		}
	}
	return s.lease, names
}

// takeLookup removes as many names as fit into one request, and returns them.
func takeLookup(names map[string]keptName) map[string]keptName {
	batch, bytes := map[string]keptName{}, 0
	for name, kept := range names {
		bytes += len(name)
		if len(batch) == batchItemsMax || bytes > lookupBytesMax {
			break
		}
		batch[name] = kept
		delete(names, name)
	}
	return batch
}

// findLosses returns the reason for each name that was lost while the lease lasted.
func (c *nameCheck) findLosses(ctx context.Context, l lease, batch map[string]keptName) (map[string]error, error) {
	s := c.s
	names := slices.Collect(maps.Keys(batch))
	var response lookupResponse
	r := &request{method: http.MethodPost, path: "/api/lookup", query: s.c.query()}
	r.body, _ = json.Marshal(object{"names": names}) // strings cannot fail
	r.accept = into(&response, func() bool { return response.Revision != nil && areEntriesOf(names, response.Entries) })
	a, err := s.c.t.do(ctx, r)
	if err != nil {
		return nil, err
	}
	if a.era != l.era || *response.Revision >= l.revision+restoreRevisions {
		return nil, errOtherEpoch
	}

	losses := map[string]error{}
	for i, name := range names {
		if e := response.Entries[i]; e == nil {
			losses[name] = ErrNotFound
		} else if e.NodeID != s.id || e.ProcessID != batch[name].processID {
			message := fmt.Sprintf("another process has registered %q", name)
			losses[name] = &RefusedError{Status: http.StatusConflict, Code: "name_taken", Message: message, Current: &e.Entry}
		}
	}
	if len(losses) == 0 {
		return nil, nil
	}

	// An incarnation never returns. So if it has its lease now, it had that during the lookup.
	node, err := s.c.getNode(ctx, s.id, "")
	if err != nil {
		return nil, err
	}
	if node.State != "up" || node.Incarnation != l.incarnation {
		return nil, errOtherEpoch
	}
	return losses, nil
}

// conclude reports and forgets the lost names. One that the session has changed meanwhile stays unchecked.
func (c *nameCheck) conclude(batch map[string]keptName, losses map[string]error) {
	s := c.s
	s.mu.Lock()
	defer s.mu.Unlock()
	for name, kept := range batch {
		if s.turns[name] != nil || s.names[name] != kept {
			continue
		}
		delete(c.unchecked, name)
		if reason := losses[name]; reason != nil {
			delete(s.names, name)
			s.reportLoss(name, reason)
		}
	}
}
