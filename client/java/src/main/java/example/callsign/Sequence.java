package example.callsign;

import java.util.concurrent.atomic.AtomicLong;

/** The number of the guarded writes under one lock. Concurrent writes share it. */
final class Sequence {
    private final AtomicLong number = new AtomicLong(1);

    /** Raises the number to at least this one, and returns it. */
    long raise(long least) {
        return number.accumulateAndGet(least, Math::max);
    }
}
