package callsign

import (
	"context"
	"maps"
	"slices"
)

// values is what a watch knows of the values, by their keys.
type values map[string]Value

func (v values) apply(e streamEvent) {
	if e.kind == "set" {
		v[e.Key] = e.value()
	} else {
		delete(v, e.Key)
	}
}

func (v values) sortedKeys() []string { return slices.Sorted(maps.Keys(v)) }

func (e *streamEvent) value() Value { return Value{Key: e.Key, Data: e.Data, Revision: e.Revision} }

func (w *watcher) reportValue(ctx context.Context, kind EventKind, v Value) {
	v.Data = append([]byte(nil), v.Data...)
	w.deliver(ctx, &NodeEvent{Kind: kind, Revision: v.Revision, Value: v})
}

// reconcileValues reports the differences to a complete listing. It compares the contents too,
// because a rebuilt cluster uses revisions again.
func (w *watcher) reconcileValues(ctx context.Context, revision uint64) {
	for _, key := range w.listedValues.sortedKeys() {
		old, now := w.values[key], w.listedValues[key]
		if old.Revision != now.Revision || string(old.Data) != string(now.Data) {
			w.reportValue(ctx, EventSet, now)
		}
	}
	for _, key := range w.values.sortedKeys() {
		if _, ok := w.listedValues[key]; !ok {
			w.reportValue(ctx, EventUnset, Value{Key: key, Revision: revision})
		}
	}
	w.values, w.listedValues = w.listedValues, nil
}
