package example.callsign;

import java.util.Map;

/** A requirement of a write. If it is not met, the write throws {@link Conflict}. */
public final class Condition {
    static final Condition NONE = new Condition(Map.of());

    final Map<String, String> headers;

    private Condition(Map<String, String> headers) {
        this.headers = headers;
    }

    /** The name must be free, or the key must have no value. A removal refuses this. */
    public static Condition ifAbsent() {
        return new Condition(Map.of("If-None-Match", "*"));
    }

    /** The entry or value must have this revision. */
    public static Condition ifRevision(long revision) {
        return new Condition(Map.of("If-Match", '"' + Long.toUnsignedString(revision) + '"'));
    }
}
