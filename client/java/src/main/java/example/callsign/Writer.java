package example.callsign;

import java.security.SecureRandom;
import java.util.HexFormat;
import java.util.TreeSet;

/**
 * Numbers the writes of a client, so that a late copy of one cannot replace a later change.
 *
 * <p>The replicas refuse a write whose number is below the highest floor that they have seen. A
 * call that ends undecided raises the floor above its number. The key stops the copies of a decided
 * call until it is evicted, so for those the floor waits until it passes no running call.
 */
final class Writer {
    private static final SecureRandom RANDOM = new SecureRandom();
    // Each refusal puts a call this much further ahead, so that abandoned calls cannot starve it.
    private static final long LEAD = 1 << 20;

    private final String id = HexFormat.of().toHexDigits(RANDOM.nextLong());
    private final TreeSet<Long> running = new TreeSet<>(); // their numbers without the lead
    private long last;
    private long floor;
    private long wantedFloor;

    /** Returns an id for a node or a process, which JavaScript and jq do not round. */
    static long randomId() {
        return RANDOM.nextLong(1, 1L << 53);
    }

    private long takeNumber() {
        last = Math.max(last + 1, wantedFloor);
        running.add(last);
        return last;
    }

    /** One call. It needs end() before its caller continues. */
    final class Write {
        final String key;
        private long base;
        private long number;

        Write() {
            synchronized (Writer.this) {
                base = takeNumber();
            }
            number = base;
            key = id + "-" + base;
        }

        /** Returns Callsign-Writer for an attempt that begins now. */
        String header(int refusals) {
            synchronized (Writer.this) {
                floor = Math.max(floor, Math.min(wantedFloor, running.first()));
                if (number < floor) {
                    running.remove(base);
                    base = takeNumber();
                    number = base + refusals * LEAD;
                }
                return id + " " + number + " " + floor;
            }
        }

        void end(boolean mayArrive, boolean isDecided) {
            synchronized (Writer.this) {
                running.remove(base);
                if (mayArrive) {
                    wantedFloor = Math.max(wantedFloor, number + 1);
                }
                if (mayArrive && !isDecided) {
                    floor = Math.max(floor, number + 1);
                }
            }
        }
    }
}
