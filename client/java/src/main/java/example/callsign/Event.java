package example.callsign;

/** What a {@link Watch} reports. */
public sealed interface Event {
    /** The name is new, or has another holder. */
    record Put(Entry entry) implements Event { }

    /** The name is gone since that revision. The entry is its last one. */
    record Remove(Entry entry, long revision) implements Event { }

    /** The events so far describe all names at that revision. */
    record Synced(long revision) implements Event { }
}
