package example.callsign;

import java.util.Arrays;

/** The bytes under a key, and the revision at which they were written. */
public record Value(String key, byte[] bytes, long revision) {
    @Override
    public boolean equals(Object other) {
        return other instanceof Value value && key.equals(value.key)
                && revision == value.revision && Arrays.equals(bytes, value.bytes);
    }

    @Override
    public int hashCode() {
        return 31 * key.hashCode() + Long.hashCode(revision);
    }
}
