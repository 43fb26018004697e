package callsign

import (
	"context"
	"net/http"
	"net/url"
)

// Entry is a name and the process that holds it.
type Entry struct {
	Name      string `json:"name"`
	NodeID    uint64 `json:"node_id"`
	ProcessID uint64 `json:"process_id"`
	// Revision is higher for each new holder of the name, so it can serve as a fencing token.
	Revision uint64 `json:"revision"`
	// Address is that of the node. It is set only by reads with [WithAddress].
	Address string `json:"-"`
}

// wireEntry is an entry in a response, which may include its node.
type wireEntry struct {
	Entry
	Node *nodeInfo `json:"node"`
}

func (w *wireEntry) entry() Entry {
	if w.Node != nil {
		w.Address = w.Node.Address
	}
	return w.Entry
}

func intoEntry(e *Entry, name string) func(*attempt) bool {
	return into(e, func() bool { return e.Name == name && e.Revision != 0 })
}

// ReadOption changes what [Client.Get] and [Client.List] return.
type ReadOption struct{ name, value string }

// WithAddress fills in [Entry].Address.
func WithAddress() ReadOption { return ReadOption{"node", "true"} }

// Stale reads the state of one replica, even without a majority. The result may be outdated,
// including [ErrNotFound]. Without this option, reads are linearizable.
func Stale() ReadOption { return ReadOption{"consistency", "stale"} }

func withOptions(q url.Values, opts []ReadOption) url.Values {
	for _, o := range opts {
		q.Set(o.name, o.value)
	}
	return q
}

// Get returns the entry of a name, or [ErrNotFound]. Concurrent calls share requests.
func (c *Client) Get(ctx context.Context, name string, opts ...ReadOption) (Entry, error) {
	if err := checkName(name); err != nil {
		return Entry{}, err
	}
	return c.lookUp(ctx, name, opts)
}

func (c *Client) get(ctx context.Context, name string, opts []ReadOption) (Entry, error) {
	var w wireEntry
	_, err := c.t.do(ctx, &request{
		method: http.MethodGet, path: "/api/registry", query: withOptions(c.query("name", name), opts),
		accept: into(&w, func() bool { return w.Name == name && w.Revision != 0 }),
	})
	if err != nil {
		return Entry{}, err
	}
	return w.entry(), nil
}

// Put registers a name for a process, and returns the new entry. Without a condition, it replaces
// any holder. It accepts [IfAbsent] and [IfRevision].
//
// The name stays until it is removed or the node loses its lease. Use [Session.Put] for a name
// that ends with this program.
//
// Concurrent calls share requests, so different names may get the same revision.
func (c *Client) Put(ctx context.Context, name string, nodeID, processID uint64, conds ...Condition) (Entry, error) {
	op := PutOp(name, nodeID, processID, conds...)
	c.overtake(op)
	alone := func(ctx context.Context) (uint64, error) {
		e, err := c.apply(ctx, op)
		return e.Revision, err
	}
	revision, err := c.newSharable(op, alone).do(ctx)
	if err != nil {
		return Entry{}, err
	}
	return op.entry(revision), nil
}

// Remove removes a name and returns its last entry, or [ErrNotFound]. It accepts [IfRevision] and
// [IfOwner].
func (c *Client) Remove(ctx context.Context, name string, conds ...Condition) (Entry, error) {
	op := RemoveOp(name, conds...)
	c.overtake(op)
	return c.apply(ctx, op)
}

func (c *Client) apply(ctx context.Context, op Op) (Entry, error) {
	var e Entry
	r, err := c.newChange(op, 0, &e)
	if err != nil {
		return Entry{}, err
	}
	if _, err := c.t.do(ctx, r); err != nil {
		return Entry{}, err
	}
	return e, nil
}

// newChange returns the request for a single put or remove, which stores its result in *e.
func (c *Client) newChange(op Op, incarnation uint64, e *Entry) (*request, error) {
	fields, err := op.fields()
	if err != nil {
		return nil, err
	}
	q := c.query()
	if incarnation != 0 {
		q.Set("incarnation", decimal(incarnation))
	}
	if op.kind == "put" {
		return newWrite(http.MethodPost, "/api/registry", q, fields, intoEntry(e, op.name)), nil
	}
	q.Set("name", op.name)
	for _, name := range []string{"node_id", "process_id"} {
		if id, ok := fields[name].(uint64); ok {
			q.Set(name, decimal(id))
		}
	}
	r := newWrite(http.MethodDelete, "/api/registry", q, nil, intoEntry(e, op.name))
	if revision, ok := fields["if_revision"].(uint64); ok {
		r.header = map[string]string{"If-Match": `"` + decimal(revision) + `"`}
	}
	return r, nil
}

// List returns the entries whose names begin with prefix, in byte order. It reads pages of 1000
// names, which may reflect different revisions. A name that stays registered appears exactly once.
func (c *Client) List(ctx context.Context, prefix string, opts ...ReadOption) ([]Entry, error) {
	q := withOptions(c.query("limit", "1000"), opts)
	if prefix != "" {
		q.Set("prefix", prefix)
	}
	return readPages(ctx, c, q, (*wireEntry).entry)
}

// NodeEntry is an entry with the address and the attributes of its node.
type NodeEntry struct {
	Entry
	Attributes map[string]string
}

// ListWithNodes is [Client.List] with addresses and attributes.
func (c *Client) ListWithNodes(ctx context.Context, prefix string, opts ...ReadOption) ([]NodeEntry, error) {
	q := c.query("prefix", prefix, "limit", "1000", "node", "true", "attributes", "true")
	return readPages(ctx, c, withOptions(q, opts), func(w *wireEntry) NodeEntry {
		h := w.holding()
		return NodeEntry{Entry: h.Entry, Attributes: h.attributes}
	})
}

// entryPage is one response to a list.
type entryPage struct {
	Entries  []wireEntry `json:"entries"`
	Revision *uint64     `json:"revision"`
	Next     string      `json:"next"`
}

// joinPages converts the items of all pages, with one allocation. Without items, it returns nil.
func joinPages[Item, T any](pages [][]Item, convert func(*Item) T) []T {
	count := 0
	for _, page := range pages {
		count += len(page)
	}
	if count == 0 {
		return nil
	}
	joined := make([]T, 0, count)
	for _, page := range pages {
		for i := range page {
			joined = append(joined, convert(&page[i]))
		}
	}
	return joined
}

func readPages[T any](ctx context.Context, c *Client, q url.Values, convert func(*wireEntry) T) ([]T, error) {
	var pages [][]wireEntry
	beganIn := c.t.era()
	for {
		var page entryPage
		accept := into(&page, func() bool {
			return page.Entries != nil && page.Revision != nil && (page.Next == "" || page.Next != q.Get("cursor"))
		})
		r := &request{method: http.MethodGet, path: "/api/registry", query: q, accept: accept}
		a, err := c.t.do(ctx, r)
		if err != nil {
			return nil, err
		}
		recycleBody(a.body)
		if beganIn.isOver.Load() { // the pages may be of two clusters
			q.Del("cursor")
			return readPages(ctx, c, q, convert)
		}
		pages = append(pages, page.Entries)
		if page.Next == "" {
			return joinPages(pages, convert), nil
		}
		q.Set("cursor", page.Next)
	}
}
