package callsign

import (
	"context"
	"net/http"
	"net/url"
	"time"
)

// ClaimOptions are the options of [Client.Claim].
type ClaimOptions struct {
	// TTL is the time to confirm the claim, from 1 s to 10 min. The default is 10 s.
	TTL time.Duration
	// Wait is how long to wait while another client has the claim, up to 30 s. It is rounded up to
	// whole seconds.
	Wait time.Duration
}

// Claim is the exclusive right to start the process for a name. Confirm or abort it.
type Claim struct {
	c        *Client
	id, name string
	nodeID   uint64
}

// Claim returns the entry of a name if it is registered; then the claim is nil. Otherwise, exactly
// one of the competing clients gets a claim and starts the process. The others get its entry, or a
// refusal with the code "name_claimed" when their wait is over.
func (c *Client) Claim(ctx context.Context, name string, nodeID uint64, opts ClaimOptions) (Entry, *Claim, error) {
	if err := checkName(name); err != nil {
		return Entry{}, nil, err
	}
	var body struct {
		Entry
		ID string `json:"claim_id"`
	}
	accept := into(&body, func() bool { return body.ID != "" || (body.Name == name && body.Revision != 0) })
	fields := object{"name": name, "node_id": nodeID, "ttl_ms": ttlOrDefault(opts.TTL).Milliseconds()}
	r := newWrite(http.MethodPost, "/api/claims", c.query(), fields, accept)
	c.overtake(takingOp(name))
	if opts.Wait > 0 {
		r.hold, r.lane = opts.Wait, laneClaim
	}
	if _, err := c.t.do(ctx, r); err != nil {
		return Entry{}, nil, err
	}
	if body.ID == "" {
		return body.Entry, nil, nil
	}
	return Entry{}, &Claim{c: c, id: body.ID, name: name, nodeID: nodeID}, nil
}

// Confirm registers the name for the process. A refusal with the code "claim_not_found" means that
// the claim has ended: stop the process.
func (cl *Claim) Confirm(ctx context.Context, processID uint64) (Entry, error) {
	var e Entry
	r := newWrite(http.MethodPost, cl.path("/confirm"), nil, object{"process_id": processID}, intoEntry(&e, cl.name))
	cl.c.overtake(PutOp(cl.name, cl.nodeID, processID))
	if _, err := cl.c.t.do(ctx, r); err != nil {
		return Entry{}, err
	}
	return e, nil
}

// Abort passes the claim to the client that has waited longest.
func (cl *Claim) Abort(ctx context.Context) error {
	accept := func(a *attempt) bool { return a.status == http.StatusOK && a.fromReplica() }
	_, err := cl.c.t.do(ctx, newWrite(http.MethodPost, cl.path("/abort"), nil, nil, accept))
	return err
}

func (cl *Claim) path(action string) string { return "/api/claims/" + url.PathEscape(cl.id) + action }
