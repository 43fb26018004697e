package example.callsign;

import java.time.Duration;
import java.util.Map;
import java.util.Objects;
import java.util.function.Consumer;

/**
 * The options of {@link Client#session}. Begin with {@link #DEFAULT}.
 *
 * @param ttl how long the names outlast the program, from 1 s to 10 min
 * @param address where others reach the node, or empty
 * @param onLost gets each name that another program has taken or removed, on a background thread
 */
public record SessionOptions(
        Duration ttl, String address, Map<String, String> attributes, Consumer<String> onLost) {
    /** A ttl of 10 s, no address and no attributes. A lost name is logged as a warning. */
    public static final SessionOptions DEFAULT = new SessionOptions(Duration.ofSeconds(10), "",
            Map.of(), name -> Log.warn("the session has lost the name " + name));

    /** Throws {@link IllegalArgumentException} if the ttl is out of range. */
    public SessionOptions {
        Lease.checkTtl(ttl);
        Objects.requireNonNull(address);
        Objects.requireNonNull(onLost);
        attributes = Map.copyOf(attributes);
    }

    /** Returns a copy with that ttl. */
    public SessionOptions withTtl(Duration value) {
        return new SessionOptions(value, address, attributes, onLost);
    }

    /** Returns a copy with that address. */
    public SessionOptions withAddress(String value) {
        return new SessionOptions(ttl, value, attributes, onLost);
    }

    /** Returns a copy with those attributes. */
    public SessionOptions withAttributes(Map<String, String> value) {
        return new SessionOptions(ttl, address, value, onLost);
    }

    /** Returns a copy with that handler. */
    public SessionOptions withOnLost(Consumer<String> value) {
        return new SessionOptions(ttl, address, attributes, value);
    }
}
