package example.callsign;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;

/**
 * Turns the events of streams into complete steps: all events of a revision, or a whole listing.
 * What a broken connection leaves incomplete is dropped, and arrives again on the next one.
 * It is not thread-safe.
 */
final class Mirror {
    /** The name is null if all names of the node are gone; the entry is null for a removal. */
    private record Change(String name, Entry entry, long nodeId) { }

    private final List<Change> pending = new ArrayList<>();
    private Map<String, Entry> entries = new HashMap<>();
    private boolean needsListing = true;
    private long revision;
    private String mark = "";

    Map<String, Entry> entries() {
        return entries;
    }

    long revision() {
        return revision;
    }

    /** Adds the position to the request for a new stream. */
    void resume(Request request) {
        pending.clear();
        if (!needsListing) {
            request.query("after", revision);
            if (!mark.isEmpty()) {
                request.headers.put("Callsign-Mark", mark);
            }
        }
    }

    /** Returns the events of the step that this one completes, or null if it completes none. */
    List<Event> onEvent(String kind, byte[] data, boolean hasId) {
        switch (kind) {
            case "put" -> {
                Entry entry = Json.parseEntry(data);
                pending.add(new Change(entry.name(), entry, 0));
            }
            case "remove" -> pending.add(new Change(Json.parse(data).text("name"), null, 0));
            case "node_down" -> pending.add(
                    new Change(null, null, Json.parse(data).number("node_id")));
            case "reset" -> {
                pending.clear();
                needsListing = true;
            }
            case "synced", "bookmark", "node_up", "node_changed" -> { }
            default -> {
                return null;
            }
        }
        boolean isComplete = needsListing ? kind.equals("synced") : hasId;
        return isComplete ? complete(Json.parse(data)) : null;
    }

    private List<Event> complete(Json last) {
        long latest = last.number("revision");
        boolean isRepeated = latest == revision && !pending.isEmpty();
        if (!needsListing && (latest < revision || isRepeated)) {
            throw new Json.Malformed("the revision does not advance");
        }
        revision = latest;
        mark = last.text("mark").matches("\\p{XDigit}{16}") ? last.text("mark") : "";
        if (!needsListing) {
            return applyPending(entries);
        }
        var listing = new LinkedHashMap<String, Entry>();
        applyPending(listing);
        return adopt(listing);
    }

    private List<Event> applyPending(Map<String, Entry> names) {
        var events = new ArrayList<Event>();
        for (Change change : pending) {
            if (change.entry() != null) {
                names.put(change.name(), change.entry());
                events.add(new Event.Put(change.entry()));
                continue;
            }
            List<String> gone = change.name() != null ? List.of(change.name())
                    : names.values().stream().filter(entry -> entry.nodeId() == change.nodeId())
                            .map(Entry::name).sorted().toList();
            for (String name : gone) {
                if (names.remove(name) instanceof Entry old) {
                    events.add(new Event.Remove(old, revision));
                }
            }
        }
        pending.clear();
        return events;
    }

    /** A listing is reported as its difference to the former names. */
    private List<Event> adopt(Map<String, Entry> listing) {
        var events = new ArrayList<Event>();
        for (Entry old : entries.values()) {
            if (!listing.containsKey(old.name())) {
                events.add(new Event.Remove(old, revision));
            }
        }
        for (Entry entry : listing.values()) {
            if (!entry.equals(entries.get(entry.name()))) {
                events.add(new Event.Put(entry));
            }
        }
        events.add(new Event.Synced(revision));
        entries = listing;
        needsListing = false;
        return events;
    }
}
