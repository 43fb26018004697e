package example.callsign;

import java.util.ArrayDeque;
import java.util.Deque;
import java.util.HashSet;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Set;

/**
 * The events that the program has not taken yet. If it falls far behind, only the last event of
 * each name stays, so that the memory is bounded by the names. It is not thread-safe.
 */
final class Backlog {
    private static final int SLACK = 100_000; // events

    private final Deque<Event> events = new ArrayDeque<>();
    private final Set<String> known = new HashSet<>(); // the names that the program has
    private int limit = SLACK;

    boolean isEmpty() {
        return events.isEmpty();
    }

    void add(List<Event> step, long revision) {
        events.addAll(step);
        if (events.size() > limit) {
            compact(revision);
            limit = 2 * events.size() + SLACK;
        }
    }

    Event take() {
        Event event = events.remove();
        switch (event) {
            case Event.Put put -> known.add(put.entry().name());
            case Event.Remove remove -> known.remove(remove.entry().name());
            case Event.Synced _ -> { }
        }
        return event;
    }

    private void compact(long revision) {
        var last = new LinkedHashMap<String, Event>();
        for (Event event : events) {
            switch (event) {
                case Event.Put put -> last.putLast(put.entry().name(), put);
                case Event.Remove remove when known.contains(remove.entry().name()) ->
                        last.putLast(remove.entry().name(), remove);
                case Event.Remove remove -> last.remove(remove.entry().name());
                case Event.Synced _ -> { }
            }
        }
        events.clear();
        events.addAll(last.values());
        events.add(new Event.Synced(revision));
    }
}
