package callsign

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"net/http"
	"strconv"
)

// opBytes is enough for the JSON of most operations, without their name and value.
const opBytes = 100

// Condition restricts an operation. If it does not hold, the error is a [*RefusedError]. A
// condition that does not apply to the operation is refused too; none is ignored.
type Condition struct{ fields object }

// IfAbsent requires that the name is free. The code of a refusal is "name_taken" or
// "name_claimed", or for a value "value_exists".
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
	data              []byte
	token             uint64
	guardedIn         *era // set by a Guard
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

// SetValueOp stores a copy of data. It accepts [IfAbsent] and [IfRevision]. The values of a batch may
// have 64 KiB in all.
func SetValueOp(key string, data []byte, conds ...Condition) Op {
	return Op{kind: "set", name: key, data: append([]byte{}, data...), conds: conds}
}

// RemoveValueOp removes a value. It accepts [IfRevision].
func RemoveValueOp(key string, conds ...Condition) Op {
	return Op{kind: "unset", name: key, conds: conds}
}

// CheckValueOp reads the revision of a value. It accepts [IfAbsent] and [IfRevision].
func CheckValueOp(key string, conds ...Condition) Op {
	return Op{kind: "check", name: key, conds: conds}
}

// GuardOp requires that a lock is held with this token. A refusal matches [ErrLockNotHeld].
// A holder should use [Guard.GuardOp], which also knows the cluster that has granted the token.
func GuardOp(name string, token uint64) Op {
	return Op{kind: "guard", name: name, token: token}
}

// entry returns what a put has registered.
func (op Op) entry(revision uint64) Entry {
	return Entry{Name: op.name, NodeID: op.nodeID, ProcessID: op.processID, Revision: revision}
}

func (op Op) isOfValue() bool { return op.kind == "set" || op.kind == "unset" || op.kind == "check" }

func (op Op) accepts(condition string) bool {
	switch condition {
	case "if_absent":
		return op.kind != "remove" && op.kind != "unset"
	case "if_revision":
		return true
	}
	return !op.isOfValue()
}

func (op Op) fields() (object, error) {
	if len(op.data) > ValueSizeMax {
		return nil, invalid("body_too_large", "a value has up to %d bytes", ValueSizeMax)
	}
	subject := "name"
	if op.isOfValue() {
		subject = "key"
	}
	fields := object{subject: op.name}
	switch op.kind {
	case "put":
		fields["node_id"], fields["process_id"] = op.nodeID, op.processID
	case "set":
		fields["value"] = op.data
	case "guard":
		fields["token"] = op.token
	}
	for _, cond := range op.conds {
		for name, value := range cond.fields {
			if fields[name] != nil || !op.accepts(name) {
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
	result, err := c.Commit(ctx, ops...)
	return result.Entries, err
}

// BatchResult is the result of [Client.Commit]. Its slices have an element for each operation.
type BatchResult struct {
	Revision  uint64   // of the registry after the batch
	Entries   []*Entry // as from [Client.Batch]; nil for a value
	Revisions []uint64 // of the entry or value that was written, removed or read; 0 if there was none
}

// batchResponse is the response to a batch that was applied.
type batchResponse struct {
	Revision uint64     `json:"revision"`
	Results  []opResult `json:"results"`
}

type opResult struct {
	Revision uint64 `json:"revision"` // of a value
	Entry    *Entry `json:"entry"`
}

func (r opResult) revision() uint64 {
	if r.Entry != nil {
		return r.Entry.Revision
	}
	return r.Revision
}

// newBatch returns the request for a batch, which stores its result in *response.
func (c *Client) newBatch(ops []Op, key string, response *batchResponse) (*request, error) {
	size := 0
	for _, op := range ops {
		size += opBytes + len(op.name) + base64.StdEncoding.EncodedLen(len(op.data))
	}
	body := append(make([]byte, 0, size), `{"ops":[`...)
	for i, op := range ops {
		fields, err := op.fields()
		if err != nil {
			refusal(err).Index = i
			return nil, err
		}
		if i > 0 {
			body = append(body, ',')
		}
		body = appendOp(body, op.kind, fields)
	}
	accept := into(response, func() bool { return response.Results != nil && len(response.Results) == len(ops) })
	r := &request{method: http.MethodPost, path: "/api/batch", query: c.query(), accept: accept, key: key, serial: &serial{}}
	r.body = append(body, "]}"...)
	return r, nil
}

// appendOp appends an operation as JSON. With encoding/json, that would take a seventh of the client's
// time for shared writes.
func appendOp(b []byte, kind string, fields object) []byte {
	b = appendAll(b, `{"op":"`, kind, `"`)
	for name, value := range fields {
		b = appendAll(b, `,"`, name, `":`)
		switch value := value.(type) {
		case uint64:
			b = strconv.AppendUint(b, value, 10)
		case []byte:
			b = appendBase64(b, value)
		default:
			text, _ := json.Marshal(value) // strings and booleans cannot fail
			b = append(b, text...)
		}
	}
	return append(b, '}')
}

func appendBase64(b, data []byte) []byte {
	b = append(b, '"')
	start := len(b)
	b = append(b, make([]byte, base64.StdEncoding.EncodedLen(len(data)))...)
	base64.StdEncoding.Encode(b[start:], data)
	return append(b, '"')
}

// Commit is [Client.Batch] with the revisions in its result.
func (c *Client) Commit(ctx context.Context, ops ...Op) (BatchResult, error) {
	var response batchResponse
	r, err := c.newBatch(ops, randomKey(), &response)
	if err != nil {
		return BatchResult{}, err
	}
	for _, op := range ops {
		c.overtake(op)
		if op.kind == "guard" && r.guardedIn == nil {
			r.guardedIn = c.t.era()
		}
		if op.guardedIn != nil && op.guardedIn.isOver.Load() {
			r.guardedIn = op.guardedIn
		}
	}
	if _, err := c.t.change(ctx, r); err != nil {
		return BatchResult{}, err
	}
	done := BatchResult{Revision: response.Revision}
	for _, result := range response.Results {
		done.Entries = append(done.Entries, result.Entry)
		done.Revisions = append(done.Revisions, result.revision())
	}
	return done, nil
}
