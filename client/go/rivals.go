package callsign

import (
	"context"
	"time"
)

const (
	// leadAttribute marks a node whose lease ends with its leadership.
	leadAttribute = "callsign.lead"
	// rivalsPruneAt is the number of rivals from which ended ones are forgotten during the wait.
	rivalsPruneAt = 16
)

// rivals maps the nodes that a candidate saw holding the name to their TTL, or 0 if none is known.
//
// A holder whose name was removed or replaced does not know that at first. So the winner waits for
// each rival until its node is down. If the node is not that of a leader and may live on, or the
// cluster has forgotten it, the winner waits for one TTL instead.
type rivals map[uint64]time.Duration

// note adds a holder, and returns the history mark of the response about its node.
func (r rivals) note(ctx context.Context, c *Client, id uint64) string {
	if _, known := r[id]; !known {
		if len(r) >= rivalsPruneAt {
			_ = r.forgetEnded(ctx, c, 0) // a rival that cannot be read stays
		}
		r[id] = 0
	}
	mark, _ := r.check(ctx, c, id, 0)
	return mark
}

// forgetEnded removes the rivals that work no more. None has had the name for the time gone. It
// returns an error if a rival could not be read.
func (r rivals) forgetEnded(ctx context.Context, c *Client, gone time.Duration) (failure error) {
	for id := range r {
		if _, err := r.check(ctx, c, id, gone); err != nil {
			failure = err
		}
	}
	return failure
}

// check reads the node of a rival, and forgets the rival if it has ended.
func (r rivals) check(ctx context.Context, c *Client, id uint64, gone time.Duration) (mark string, err error) {
	node, a, err := c.getNode(ctx, id, "")
	if err != nil {
		return "", err
	}
	leads := false
	if node.State == "up" {
		r[id] = time.Duration(node.TTLMillis) * time.Millisecond
		_, leads = node.Attributes[leadAttribute]
	}
	if node.State == "down" || (!leads && gone >= r[id]) {
		delete(r, id)
	}
	return a.mark(), nil
}
