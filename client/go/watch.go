package callsign

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"sort"
)

// EventKind says what an [Event] reports.
type EventKind string

// The kinds of events.
const (
	// EventPut reports that a name is registered, or has another holder.
	EventPut EventKind = "put"
	// EventRemove reports that a name was removed, alone or with its node. The event has the ids of
	// the last holder and the revision of the removal.
	EventRemove EventKind = "remove"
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

// Watch calls handle with an [EventPut] for each name that begins with prefix, then with
// [EventSynced], and then for each change, in the order of revisions. It blocks, and calls handle
// on the caller's goroutine. It returns the error of ctx, or a [*RefusedError]. If the deadline of
// ctx passes during an outage, the error also names the cause; test for it with [errors.Is].
//
// After a failure, the watch resumes on another replica, and neither omits nor repeats a change. If
// no replica has the missed history, it reports the differences to the current state, followed by
// EventSynced. For this it keeps a copy of the watched entries.
func (c *Client) Watch(ctx context.Context, prefix string, handle func(Event)) error {
	q := c.query()
	if prefix != "" {
		q.Set("prefix", prefix)
	}
	w := c.newWatcher(q, handle)
	w.health = c.t.newHealth(fmt.Sprintf("the watch of %q", prefix), nil)
	defer w.health.close()
	return w.run(ctx)
}

// watcher turns the events of successive streams into one sequence of changes. It reports only
// complete revisions and complete listings, so a broken stream leaves no partial state.
type watcher struct {
	t      *transport
	query  url.Values
	handle func(Event)
	health *health // nil if the owner reports outages

	names     map[string]Entry // as reported to handle
	resumable bool             // names is the state at revision
	revision  uint64
	mark      string

	listing  map[string]Entry // the entries before "synced"; nil outside a listing
	partial  []streamEvent    // the events of a revision before its last one
	failures int              // successive streams that made no progress
	offline  bool             // EventDisconnected was reported
	reasons  []string         // for each endpoint, its failure since a stream last began
}

// streamEvent is an event as a replica sends it.
type streamEvent struct {
	Entry
	Mark string `json:"mark"`
	kind string
}

func (c *Client) newWatcher(query url.Values, handle func(Event)) *watcher {
	return &watcher{t: c.t, query: query, handle: handle, names: map[string]Entry{}}
}

func (w *watcher) report(ctx context.Context, e Event) {
	if ctx.Err() == nil {
		w.handle(e)
	}
}

var errNoHistory = errors.New("the replica does not have the missed changes")

// onEvent processes one event. Only the last event of a revision has an id. An error ends the
// stream.
func (w *watcher) onEvent(ctx context.Context, kind, data string, hasID bool) error {
	switch kind {
	case "unavailable":
		return fmt.Errorf("the replica ended the stream: %.200s", data)
	case "put", "remove", "node_down", "node_up", "node_changed", "bookmark", "reset", "synced":
	default:
		if !hasID || len(w.partial) == 0 {
			return nil
		}
		// An event of a later release completes the revision.
		w.commit(ctx, w.partial[len(w.partial)-1])
		return nil
	}
	e := streamEvent{kind: kind}
	if json.Unmarshal([]byte(data), &e) != nil || ((kind == "put" || kind == "remove") && e.Name == "") {
		return fmt.Errorf("malformed %s event", kind)
	}
	switch {
	case kind == "reset":
		if w.resumable && w.failures < len(w.t.endpoints)-1 {
			return errNoHistory // a replica that has not restarted may have them
		}
		w.resumable, w.partial, w.listing = false, nil, map[string]Entry{}
	case w.listing != nil && kind == "put":
		w.listing[e.Name] = e.Entry
	case w.listing != nil && kind == "synced":
		w.reconcile(ctx, e)
	case w.listing != nil || e.Revision < w.revision || (e.Revision == w.revision && kind != "bookmark"):
		return fmt.Errorf("%s event out of order", kind)
	default:
		if w.partial = append(w.partial, e); hasID {
			w.commit(ctx, e)
		}
	}
	return nil
}

// commit reports the changes of a complete revision.
func (w *watcher) commit(ctx context.Context, last streamEvent) {
	for _, e := range w.partial {
		switch e.kind {
		case "put":
			w.names[e.Name] = e.Entry
			w.report(ctx, Event{Kind: EventPut, Entry: e.Entry})
		case "remove":
			if old, ok := w.names[e.Name]; ok {
				w.remove(ctx, old, e.Revision)
			}
		case "node_down":
			for _, old := range selectEntries(w.names, func(old Entry) bool { return old.NodeID == e.NodeID }) {
				w.remove(ctx, old, e.Revision)
			}
		}
	}
	w.partial, w.revision, w.mark, w.failures = nil, last.Revision, last.Mark, 0
}

// reconcile reports the differences between the known names and a complete listing.
func (w *watcher) reconcile(ctx context.Context, synced streamEvent) {
	for _, e := range selectEntries(w.listing, func(e Entry) bool { return w.names[e.Name] != e }) {
		w.report(ctx, Event{Kind: EventPut, Entry: e})
	}
	for _, old := range selectEntries(w.names, func(e Entry) bool { return w.listing[e.Name].Name == "" }) {
		w.remove(ctx, old, synced.Revision)
	}
	w.names, w.listing = w.listing, nil
	w.resumable, w.revision, w.mark, w.failures = true, synced.Revision, synced.Mark, 0
	w.report(ctx, Event{Kind: EventSynced, Entry: Entry{Revision: synced.Revision}})
}

func (w *watcher) remove(ctx context.Context, e Entry, revision uint64) {
	delete(w.names, e.Name)
	e.Revision = revision
	w.report(ctx, Event{Kind: EventRemove, Entry: e})
}

// selectEntries returns the matching entries, ordered by revision and name.
func selectEntries(entries map[string]Entry, match func(Entry) bool) []Entry {
	var list []Entry
	for _, e := range entries {
		if match(e) {
			list = append(list, e)
		}
	}
	sort.Slice(list, func(i, j int) bool {
		a, b := list[i], list[j]
		return a.Revision < b.Revision || (a.Revision == b.Revision && a.Name < b.Name)
	})
	return list
}
