package callsign

import (
	"context"
	"net/http"
)

// Condition restricts an operation. If it does not hold, the error is a [*RefusedError]. A
// condition that does not apply to the operation is refused too; none is ignored.
type Condition struct{ fields object }

// IfAbsent requires that the name is free. The code of a refusal is "name_taken" or
// "name_claimed".
func IfAbsent() Condition { return Condition{object{"if_absent": true}} }

// IfRevision requires that the entry has this revision. The code of a refusal is
// "precondition_failed".
func IfRevision(revision uint64) Condition { return Condition{object{"if_revision": revision}} }

// IfOwner requires that this process holds the name. The code of a refusal is "not_owner".
func IfOwner(nodeID, processID uint64) Condition {
	return Condition{object{"node_id": nodeID, "process_id": processID}}
}

// Op is an operation of a batch.
type Op struct {
	kind, name        string
	nodeID, processID uint64
	conds             []Condition
}

// PutOp registers a name. It accepts [IfAbsent] and [IfRevision].
func PutOp(name string, nodeID, processID uint64, conds ...Condition) Op {
	return Op{kind: "put", name: name, nodeID: nodeID, processID: processID, conds: conds}
}

// RemoveOp removes a name. It accepts [IfRevision] and [IfOwner].
func RemoveOp(name string, conds ...Condition) Op {
	return Op{kind: "remove", name: name, conds: conds}
}

// GetOp reads a name. It accepts all conditions, and so can guard the other operations.
func GetOp(name string, conds ...Condition) Op {
	return Op{kind: "get", name: name, conds: conds}
}

func (op Op) fields() (object, error) {
	fields := object{"name": op.name}
	if op.kind == "put" {
		fields["node_id"], fields["process_id"] = op.nodeID, op.processID
	}
	for _, cond := range op.conds {
		for name, value := range cond.fields {
			if fields[name] != nil || (name == "if_absent" && op.kind == "remove") {
				return nil, invalid("bad_request", "a condition is repeated, or does not apply to %s", op.kind)
			}
			fields[name] = value
		}
	}
	return fields, checkName(op.name)
}

// Batch applies 1 to 128 operations at one revision, or none of them. Each operation sees the
// effects of the earlier ones. The result has the entry that each operation registered, removed or
// read, or nil if its name was not registered.
//
// If an operation is refused, the error is a [*RefusedError] with Index and Reason.
func (c *Client) Batch(ctx context.Context, ops ...Op) ([]*Entry, error) {
	list := make([]object, len(ops))
	for i, op := range ops {
		fields, err := op.fields()
		if err != nil {
			refusal(err).Index = i
			return nil, err
		}
		fields["op"] = op.kind
		list[i] = fields
	}
	var body struct {
		Results []struct {
			Entry *Entry `json:"entry"`
		} `json:"results"`
	}
	accept := into(&body, func() bool { return body.Results != nil && len(body.Results) == len(ops) })
	r := newWrite(http.MethodPost, "/api/batch", c.query(), object{"ops": list}, accept)
	if _, err := c.t.do(ctx, r); err != nil {
		return nil, err
	}
	entries := make([]*Entry, len(ops))
	for i, result := range body.Results {
		entries[i] = result.Entry
	}
	return entries, nil
}
