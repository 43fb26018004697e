package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"
)

type kind string

const (
	opGet         kind = "get"      // linearizable
	opStale       kind = "stale"    // ?consistency=stale
	opAtLeast     kind = "at_least" // ?at_least=
	opPut         kind = "put"
	opPutAbsent   kind = "put_absent"   // If-None-Match: *
	opPutMatch    kind = "put_match"    // If-Match
	opRemove      kind = "remove"       // without a condition
	opRemoveOwner kind = "remove_owner" // node_id and process_id as guard
	opRemoveMatch kind = "remove_match" // If-Match
	opBatch       kind = "batch"        // several items, applied all or none
	opList        kind = "list"         // one page of a room's names
	opNodeUp      kind = "node_up"      // takes a lease
	opBeat        kind = "heartbeat"    // renews it
	opNodeDown    kind = "node_down"    // ends it
	opExpire      kind = "expire"       // the lease runs out: no request, the judge adds it
	opClaim       kind = "claim"
	opConfirm     kind = "confirm"
	opAbort       kind = "abort"
)

type outcome string

const (
	decided outcome = "decided" // the registry said what happened
	refused outcome = "refused" // 503, or not sent: it had no effect
	unknown outcome = "unknown" // 504, or sent and not answered: it may have an effect
)

// holder is a process that holds a name, and the revision at which it was
// registered.
type holder struct {
	Node     uint64 `json:"node"`
	Process  uint64 `json:"process"`
	Revision uint64 `json:"revision,omitempty"`
}

type guard string

const (
	noGuard    guard = ""
	ifAbsent   guard = "absent"
	ifRevision guard = "revision"
	ifOwner    guard = "owner"
)

// item is a request about one name. A batch has several, a list one for each
// name that it may show.
type item struct {
	Kind   kind   `json:"kind"` // opGet, opPut or opRemove
	Name   string `json:"name"`
	New    holder `json:"new,omitempty"`
	Guard  guard  `json:"guard,omitempty"`
	Expect holder `json:"expect,omitempty"` // what the guard compares with

	at int // index of the name in its room, set by the judge
}

// result is what an answer says about one name.
type result struct {
	Status int    `json:"status"`
	Found  bool   `json:"found,omitempty"`
	Entry  holder `json:"entry"`
}

// reply is what an answer says.
type reply struct {
	Outcome outcome `json:"outcome"`
	Status  int     `json:"status,omitempty"` // 0: no answer
	Code    string  `json:"code,omitempty"`
	// The entry in the answer: looked up, written, removed or in the way.
	Found     bool     `json:"found,omitempty"`
	Entry     holder   `json:"entry"`
	Revision  uint64   `json:"at_revision,omitempty"` // that the answer reflects
	Results   []result `json:"results,omitempty"`     // for Items; a page of a list may end before
	RefusedAt int      `json:"refused_at,omitempty"`  // index of the item that failed in a batch
	Reason    string   `json:"reason,omitempty"`      // its error code
	Removed   uint64   `json:"removed,omitempty"`     // number of names removed with their node
	Claim     string   `json:"claim,omitempty"`       // id of the claim that was granted
	Next      string   `json:"next,omitempty"`        // list: where the next page begins
	Replayed  bool     `json:"replayed,omitempty"`    // the answer to an earlier request
	Why       string   `json:"why,omitempty"`         // the reason, unless the outcome is decided
}

// op is one operation of a client: the request, the answer, and when both
// happened. With a key it may have been sent several times, through several
// replicas. Then Call is the time of the first request, and Return and the
// answer are those of the last one.
type op struct {
	Client   int    `json:"client"`
	Kind     kind   `json:"kind"`
	Env      uint64 `json:"env"`
	Name     string `json:"name"`
	Room     string `json:"room,omitempty"`     // id of names judged together; "": alone
	New      holder `json:"new"`                // put: the owner to be; node: its id
	Expect   holder `json:"expect"`             // match: the entry, owner: the guard
	AtLeast  uint64 `json:"at_least,omitempty"` // the revision in ?at_least=
	Items    []item `json:"items,omitempty"`    // batch, list
	After    string `json:"after,omitempty"`    // list: where the page begins: Next of the page before
	Limit    int    `json:"limit,omitempty"`    // list
	TTL      int64  `json:"ttl_ms,omitempty"`   // of a lease or claim
	Wait     int    `json:"wait_s,omitempty"`   // of a claim
	LeaveMs  int64  `json:"leave_ms,omitempty"` // claim: the client disconnects then, once
	Ticket   string `json:"ticket,omitempty"`   // the claim to confirm or abort
	Key      string `json:"key,omitempty"`      // Idempotency-Key
	Mismatch bool   `json:"mismatch,omitempty"` // the key was used for another request, on purpose
	Replica  int    `json:"replica"`            // the first one that was asked
	By       int    `json:"by,omitempty"`       // the last one that was asked
	Tries    int    `json:"tries,omitempty"`
	Mirror   bool   `json:"mirror,omitempty"` // get: the mirror was asked instead of a replica
	Life     int    `json:"life"`             // which process of the replica answered; 0: unknown
	Call     int64  `json:"call"`             // ns since the run began
	Return   int64  `json:"return"`
	reply
	Replays []reply `json:"replays,omitempty"` // answers to repetitions of the decided request

	stale bool // simulated bug: a read that has to be linearizable is sent as a stale one
	lease int  // number of the lease that it gives or ends, set by the judge
	at    int  // index of its name in its room, set by the judge
}

// read tells whether the operation only reads.
func (o *op) read() bool {
	return o.Kind == opGet || o.Kind == opStale || o.Kind == opAtLeast || o.Kind == opList
}

// write tells whether the operation may change names or the revision.
func (o *op) write() bool {
	return !o.read() && o.Kind != opBeat && o.Kind != opClaim && o.Kind != opAbort
}

func (o *op) put() bool {
	return o.Kind == opPut || o.Kind == opPutAbsent || o.Kind == opPutMatch || o.Kind == opConfirm
}

func (o *op) remove() bool {
	return o.Kind == opRemove || o.Kind == opRemoveOwner || o.Kind == opRemoveMatch
}

// linear tells whether the operation has to fit into one order with all others.
func (o *op) linear() bool { return o.Kind != opStale && o.Kind != opAtLeast }

func (o *op) succeeded() bool {
	return o.Outcome == decided && (o.Status == 200 || o.Status == 201)
}

// changed tells whether the answer proves that the registry was changed. The
// answer about a node that was taken down does not: it may have been down.
func (o *op) changed() bool {
	switch {
	case !o.succeeded() || o.Kind == opNodeDown:
		return false
	case o.Kind == opBatch:
		for i := range o.Results {
			if o.changedBy(i) {
				return true
			}
		}
		return false
	}
	return o.write()
}

// changedBy tells whether item i of a successful batch changed its name.
func (o *op) changedBy(i int) bool {
	return o.Items[i].Kind != opGet && (o.Results[i].Status == 200 || o.Results[i].Status == 201)
}

func keyOf(env uint64, name string) string { return fmt.Sprintf("%d/%s", env, name) }

func (o *op) key() string { return keyOf(o.Env, o.Name) }

// room returns the id of the names that are judged together with this one.
func (o *op) room() string {
	if o.Room != "" {
		return o.Room
	}
	return o.key()
}

// ofNode tells whether the names belong to a node with a lease, and so may be
// removed with it.
func (o *op) ofNode() bool { return strings.HasPrefix(o.Room, "node/") }

// asItem returns an operation on one name as an item.
func (o *op) asItem() item {
	it := item{Kind: opGet, Name: o.Name, New: o.New, Expect: o.Expect, at: o.at}
	switch {
	case o.put():
		it.Kind = opPut
	case o.remove():
		it.Kind = opRemove
	}
	switch o.Kind {
	case opPutAbsent, opConfirm:
		it.Guard = ifAbsent
	case opPutMatch, opRemoveMatch:
		it.Guard = ifRevision
	case opRemoveOwner:
		it.Guard = ifOwner
	}
	return it
}

// registrations returns the items that register a process.
func (o *op) registrations() []item {
	if o.put() {
		return []item{o.asItem()}
	}
	var all []item
	for _, it := range o.Items {
		if it.Kind == opPut {
			all = append(all, it)
		}
	}
	return all
}

func (h holder) String() string { return fmt.Sprintf("%d.%d@%d", h.Node, h.Process, h.Revision) }

func (o *op) String() string {
	via := fmt.Sprintf("replica %d", o.Replica)
	if o.Mirror {
		via = "a mirror"
	}
	text := fmt.Sprintf("client %d via %s at %.3f-%.3f s: %s %s", o.Client, via,
		float64(o.Call)/1e9, float64(o.Return)/1e9, o.Kind, o.key())
	if o.put() {
		text += fmt.Sprintf(" to %d.%d", o.New.Node, o.New.Process)
	} else if o.New != (holder{}) {
		text += fmt.Sprintf(" of node %d", o.New.Node)
	}
	if o.Expect != (holder{}) {
		text += fmt.Sprintf(" if %v", o.Expect)
	}
	if o.Ticket != "" {
		text += " by claim " + o.Ticket
	}
	if o.Tries > 1 {
		text += fmt.Sprintf(" in %d tries, by replica %d,", o.Tries, o.By)
	}
	return text + " -> " + o.reply.String() + o.itemsText()
}

func (h reply) String() string {
	text := string(h.Outcome)
	if h.Status != 0 {
		text += fmt.Sprintf(" %d %s%s", h.Status, h.Code, h.Claim)
	}
	if h.Reason != "" {
		text += fmt.Sprintf(" %s at %d", h.Reason, h.RefusedAt)
	}
	if h.Found {
		text += " " + h.Entry.String()
	}
	if h.Outcome == decided {
		text += fmt.Sprintf(" as of %d", h.Revision)
	}
	return text
}

func (o *op) itemsText() string {
	text := ""
	for i, it := range o.Items {
		if o.Kind == opList && i >= len(o.Results) {
			break
		}
		text += fmt.Sprintf("; %s %s", it.Kind, it.Name)
		if it.Kind == opPut {
			text += fmt.Sprintf(" to %d.%d", it.New.Node, it.New.Process)
		}
		if it.Guard != noGuard {
			text += fmt.Sprintf(" if %s %v", it.Guard, it.Expect)
		}
		if i < len(o.Results) {
			text += fmt.Sprintf(" -> %d", o.Results[i].Status)
			if o.Results[i].Found {
				text += " " + o.Results[i].Entry.String()
			}
		}
	}
	return text
}

// history has the operations of all clients, in the order of the answers.
type history struct {
	began time.Time

	mu  sync.Mutex
	ops []*op
}

func newHistory() *history { return &history{began: time.Now()} }

// now returns the time since the history began, in ns of a monotonic clock.
func (h *history) now() int64 { return int64(time.Since(h.began)) }

func (h *history) add(o *op) {
	h.mu.Lock()
	h.ops = append(h.ops, o)
	h.mu.Unlock()
}

// span is a part of the history's time, in ns, or a range of revisions.
type span struct {
	From int64 `json:"from"`
	To   int64 `json:"to"`
}

// ending has what the judge needs besides the operations.
type ending struct {
	Revision  uint64    `json:"final_revision"`    // of all replicas at the end; 0: unknown
	Disturbed []span    `json:"unquiet,omitempty"` // when faults were active, or there was no leader
	Streams   []*stream `json:"streams,omitempty"`

	Applications *applications `json:"applications,omitempty"`
	KeyCalls     []*keyCall    `json:"key_calls,omitempty"`
}

func saveHistory(path string, ops []*op, end ending) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	w := bufio.NewWriter(f)
	e := json.NewEncoder(w)
	err = e.Encode(end)
	for _, o := range ops {
		if err == nil {
			err = e.Encode(o)
		}
	}
	if err == nil {
		err = w.Flush()
	}
	if closed := f.Close(); err == nil {
		err = closed
	}
	return err
}

func loadHistory(path string) (ops []*op, end ending, err error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, end, err
	}
	defer f.Close()
	d := json.NewDecoder(bufio.NewReader(f))
	if err := d.Decode(&end); err != nil {
		return nil, end, err
	}
	for d.More() {
		o := &op{}
		if err := d.Decode(o); err != nil {
			return nil, end, err
		}
		ops = append(ops, o)
	}
	return ops, end, nil
}
