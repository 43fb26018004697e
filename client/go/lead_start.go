package callsign

import (
	"context"
	"encoding/json"
	"net/http"
)

// startAttribute, with the value "checked", announces that a leader reports its start.
const startAttribute = "callsign.start"

type startKey struct{}

// ReportStart tells the cluster that the work of a leader has started; see [LeadOptions].ReportsStart.
// It never waits: the report is sent in the background, and retried until the work returns. Any
// goroutine may call it, also repeatedly.
//
// It has no effect without that option, or if ctx is not derived from the context that [Client.Lead]
// has passed to the work.
func ReportStart(ctx context.Context) {
	started, ok := ctx.Value(startKey{}).(chan struct{})
	if !ok {
		return
	}
	select {
	case started <- struct{}{}:
	default:
	}
}

// withStart lets work call ReportStart.
func (k *candidate) withStart(work func(context.Context, uint64) error) func(context.Context, uint64) error {
	return func(ctx context.Context, token uint64) error {
		return work(context.WithValue(ctx, startKey{}, k.started), token)
	}
}

// reportStart waits for ReportStart, and then sends the report until it is settled or ctx ends.
func (k *candidate) reportStart(ctx context.Context, nodeID, token uint64) {
	select {
	case <-k.started:
	case <-ctx.Done():
		return
	}
	for failures := 0; ; failures++ {
		_, err := k.c.t.do(ctx, k.newStartReport(nodeID, token))
		if err == nil || refusal(err).Code == "upgrade_in_progress" {
			return
		}
		if !sleep(ctx, backoff(failures)) {
			return
		}
	}
}

func (k *candidate) newStartReport(nodeID, token uint64) *request {
	var response struct {
		Changed *bool `json:"changed"`
	}
	body := object{"env_id": k.c.env, "name": k.name, "node_id": nodeID, "token": token}
	r := &request{method: http.MethodPost, path: "/api/singletons/report", serial: &serial{}}
	r.body, _ = json.Marshal(body) // strings and numbers cannot fail
	r.accept = into(&response, func() bool { return response.Changed != nil })
	return r
}
