package callsign

import (
	"context"
	"errors"
	"fmt"
	"net/url"
)

// EventKind says what an [Event] reports.
type EventKind string

// The kinds of events.
const (
	// EventPut reports that a name is registered, or has another holder. With
	// [WatchOptions].WithNode, it also reports a new address or new attributes.
	EventPut EventKind = "put"
	// EventRemove reports that a name was removed, alone or with its node. The event has the ids of
	// the last holder and the revision of the removal.
	EventRemove EventKind = "remove"
	// EventSet and EventUnset report that a value was written or removed; see
	// [WatchOptions].WithValues.
	EventSet   EventKind = "set"
	EventUnset EventKind = "unset"
	// EventSynced reports that the events so far add up to the state at its revision. It follows
	// the initial entries, and the differences after a gap in the history.
	EventSynced EventKind = "synced"
	// EventDisconnected reports that no endpoint serves the watch. The watch keeps trying.
	EventDisconnected EventKind = "disconnected"
	// EventReconnected reports the end of that outage. The changes made meanwhile follow.
	EventReconnected EventKind = "reconnected"
)

// Event is a change of a name, or of the state of a watch.
type Event struct {
	Kind EventKind
	Entry
	Err error // for EventDisconnected: the last failure
}

// NodeEvent is an event of [Client.WatchWith].
type NodeEvent struct {
	Event
	// Attributes are those of the holder's node. They are set only with [WatchOptions].WithNode.
	// The handler may keep and change the map.
	Attributes map[string]string
	// Value is set for EventSet and, without data, for EventUnset. The handler may keep it.
	Value Value
	// More is set, with [WatchOptions].WithValues, if further events of the same batch or listing
	// follow. After an event without it, the events so far add up to the state at one revision.
	More bool
}

// WatchOptions are the options of [Client.WatchWith].
type WatchOptions struct {
	// Exact watches one name instead of all names that begin with it.
	Exact bool
	// WithNode fills in the Address and Attributes of each holder that has a lease. When they
	// change, each watched name of that node gets an [EventPut] whose Revision is unchanged.
	WithNode bool
	// WithValues adds the values whose keys match.
	WithValues bool
}

// Watch calls handle with an [EventPut] for each name that begins with prefix, then with
// [EventSynced], and then for each change, in the order of revisions. It blocks, and calls handle
// on the caller's goroutine. It returns the error of ctx, or a [*RefusedError]. If the deadline of
// ctx passes during an outage, the error also names the cause; test for it with [errors.Is].
//
// After a failure, the watch resumes on another replica, and neither omits nor repeats a change. If
// no replica has the missed history, it reports the differences to the current state, followed by
// EventSynced. For this it keeps a copy of the watched entries.
func (c *Client) Watch(ctx context.Context, prefix string, handle func(Event)) error {
	return c.WatchWith(ctx, prefix, WatchOptions{}, func(e NodeEvent) { handle(e.Event) })
}

// WatchWith is [Client.Watch] with options. name is a prefix unless opts.Exact is set.
func (c *Client) WatchWith(ctx context.Context, name string, opts WatchOptions, handle func(NodeEvent)) error {
	if opts.Exact || ((opts.WithNode || opts.WithValues) && name != "") {
		if err := checkName(name); err != nil {
			return err
		}
	}
	q := c.query()
	if opts.Exact {
		q.Set("name", name)
	} else if name != "" {
		q.Set("prefix", name)
	}
	if opts.WithNode {
		q.Set("node", "true")
	}
	if opts.WithValues {
		q.Set("values", "true")
	}
	w := c.newWatcher(q, handle)
	w.health = c.t.newHealth(fmt.Sprintf("the watch of %q", name), nil)
	defer w.health.close()
	defer c.t.finishClose(c.t.background.context())
	return w.run(ctx)
}

// watcher turns the events of successive streams into one sequence of changes. It reports only
// complete revisions and complete listings, so a broken stream leaves no partial state.
type watcher struct {
	t          *transport
	query      url.Values
	withValues bool
	handle     func(NodeEvent)
	health     *health

	names     *holdings // as reported to handle
	values    values    // as reported to handle
	resumable bool      // names is the state at revision
	revision  uint64
	mark      string
	era       *era // of the revision, and of the running stream

	listing      *holdings     // the entries before "synced"; nil outside a listing
	listedValues values        // the values of that listing
	last         NodeEvent     // not reported until it is known whether more follow; without a Kind if there is none
	decoded      streamEvent   // reused, which saves an allocation for each event
	partial      []streamEvent // the events of a revision before its last one
	failures     int           // successive streams that made no progress
	served       bool          // a stream has begun
	offline      bool          // EventDisconnected was reported

	search         *search
	reasons        map[*endpoint]error // the failures since a stream last began
	promptAttempts int                 // that may still follow a planned stop without yielding to the sessions
}

// streamEvent is an event as a replica sends it.
type streamEvent struct {
	wireEntry
	Mark string `json:"mark"`
	Key  string `json:"key"`
	Data []byte `json:"value"`
	kind string

	// These belong to node_up and node_changed. Without attributes, the event describes no node.
	NodeAddress    string            `json:"address"`
	NodeAttributes map[string]string `json:"attributes"`
}

func (e *wireEntry) holding() holding {
	h := holding{Entry: e.entry()}
	if e.Node != nil {
		h.attributes = e.Node.Attributes
	}
	return h
}

func (c *Client) newWatcher(query url.Values, handle func(NodeEvent)) *watcher {
	return &watcher{
		t: c.t, query: query, withValues: query.Has("values"), handle: handle,
		names: newHoldings(), values: values{}, era: c.t.era(),
	}
}

func (w *watcher) report(ctx context.Context, e Event) {
	w.deliver(ctx, &NodeEvent{Event: e})
	w.flush(ctx)
}

// deliver reports e. With values, it keeps e, and reports the event before it, which thus was not
// the last of its revision or listing.
func (w *watcher) deliver(ctx context.Context, e *NodeEvent) {
	if !w.withValues {
		w.call(ctx, e)
		return
	}
	w.last.More = true
	w.flush(ctx)
	w.last = *e
}

func (w *watcher) flush(ctx context.Context) {
	if w.last.Kind != "" {
		w.call(ctx, &w.last)
	}
	w.last = NodeEvent{}
}

func (w *watcher) call(ctx context.Context, e *NodeEvent) {
	if ctx.Err() == nil {
		w.handle(*e)
	}
}

func (w *watcher) beginListing() {
	w.listing, w.listedValues = newHoldings(), values{}
}

func (w *watcher) reportName(ctx context.Context, kind EventKind, h holding) {
	e := NodeEvent{Kind: kind, Entry: h.Entry}
	if h.attributes != nil {
		e.Attributes = copyAttributes(h.attributes)
	}
	w.deliver(ctx, &e)
}

var errNoHistory = errors.New("the replica does not have the missed changes")

// onEvent processes one event. Only the last event of a revision has an id. An error ends the
// stream.
func (w *watcher) onEvent(ctx context.Context, kind string, data []byte, id string) error {
	switch kind {
	case "unavailable":
		return fmt.Errorf("the replica ended the stream: %.200s", data)
	case "put", "remove", "set", "unset", "node_down", "node_up", "node_changed", "bookmark", "reset", "synced":
	default:
		// An event of a later release may complete the revision. The "id: 0" before a reset does not.
		if n := len(w.partial); n > 0 && id == decimal(w.partial[n-1].Revision) {
			w.commit(ctx, w.partial[n-1])
		}
		return nil
	}
	err := decode(data, &w.decoded)
	e := &w.decoded
	e.kind = kind
	lacksName := (kind == "put" || kind == "remove") && e.Name == ""
	if err != nil || lacksName {
		return fmt.Errorf("malformed %s event", kind)
	}
	switch {
	case kind == "reset":
		if w.resumable && w.failures < w.endpointCount()-1 {
			return errNoHistory // a replica that has not restarted may have them
		}
		w.resumable, w.partial = false, nil
		w.beginListing()
	case w.listing != nil && kind == "synced":
		w.reconcile(ctx, *e)
	case w.listing != nil:
		w.extendListing(e)
	case e.Revision < w.revision || (e.Revision == w.revision && kind != "bookmark"):
		return fmt.Errorf("%s event out of order", kind)
	default:
		w.partial = append(w.partial, *e)
		if id != "" {
			w.commit(ctx, *e)
		}
	}
	return nil
}

// commit reports the changes of a complete revision.
func (w *watcher) commit(ctx context.Context, last streamEvent) {
	for _, e := range w.partial {
		switch e.kind {
		case "put":
			w.put(ctx, e.holding())
		case "remove":
			if old := w.names.find(e.Name); old != nil {
				w.remove(ctx, *old, e.Revision)
			}
		case "set", "unset":
			w.values.apply(e)
			w.reportValue(ctx, EventKind(e.kind), e.value())
		case "node_down":
			for _, old := range w.names.ofNode(e.NodeID) {
				w.remove(ctx, *old, e.Revision)
			}
		case "node_up", "node_changed":
			for _, h := range w.redescribed(w.names, e) {
				w.put(ctx, h)
			}
		}
	}
	w.flush(ctx)
	w.partial, w.revision, w.mark, w.failures = nil, last.Revision, last.Mark, 0
}

// redescribed returns the entries whose address or attributes a node's event changes, as they are
// afterwards.
func (w *watcher) redescribed(entries *holdings, e streamEvent) []holding {
	if e.NodeAttributes == nil || !w.query.Has("node") {
		return nil
	}
	var changed []holding
	for _, old := range entries.ofNode(e.NodeID) {
		h := *old
		h.Address, h.attributes = e.NodeAddress, e.NodeAttributes
		if !h.equal(*old) {
			changed = append(changed, h)
		}
	}
	return changed
}

// extendListing applies an event that precedes "synced". The replica lists the entries as they were
// a moment ago, and then sends the changes since.
func (w *watcher) extendListing(e *streamEvent) {
	switch e.kind {
	case "put":
		w.listing.putListed(e.holding())
	case "remove":
		w.listing.remove(e.Name)
	case "set", "unset":
		w.listedValues.apply(*e)
	case "node_down":
		for _, old := range w.listing.ofNode(e.NodeID) {
			w.listing.remove(old.Name)
		}
	case "node_up", "node_changed":
		for _, h := range w.redescribed(w.listing, *e) {
			w.listing.put(h)
		}
	}
}

// reconcile reports the differences between the known names and a complete listing.
func (w *watcher) reconcile(ctx context.Context, synced streamEvent) {
	changed := func(h *holding) bool {
		old := w.names.find(h.Name)
		return old == nil || !h.equal(*old)
	}
	for _, h := range w.listing.matching(changed) {
		w.reportName(ctx, EventPut, *h)
	}
	gone := func(h *holding) bool { return w.listing.find(h.Name) == nil }
	for _, old := range w.names.matching(gone) {
		w.remove(ctx, *old, synced.Revision)
	}
	w.reconcileValues(ctx, synced.Revision)
	w.names, w.listing = w.listing, nil
	w.resumable, w.revision, w.mark, w.failures = true, synced.Revision, synced.Mark, 0
	w.report(ctx, Event{Kind: EventSynced, Revision: synced.Revision})
}

func (w *watcher) put(ctx context.Context, h holding) {
	w.names.put(h)
	w.reportName(ctx, EventPut, h)
}

func (w *watcher) remove(ctx context.Context, h holding, revision uint64) {
	w.names.remove(h.Name)
	h.Revision = revision
	w.reportName(ctx, EventRemove, h)
}
