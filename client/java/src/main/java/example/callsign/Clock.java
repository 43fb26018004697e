package example.callsign;

import java.io.FileInputStream;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.atomic.AtomicLong;

/** Times in milliseconds that no correction of the wall clock affects. */
final class Clock {
    private static final boolean IS_LINUX = System.getProperty("os.name").equals("Linux");
    private static final long NOISE_MS = 30; // /proc/uptime counts in steps of 10 ms
    private static final AtomicLong SUSPENDED_MS = new AtomicLong();
    private static final long FIRST_LEAD_MS = uptimeLeadMs();

    private Clock() { }

    /** For timeouts. On Linux, it stands still while the host is suspended. */
    static long nowMs() {
        return Math.floorDiv(System.nanoTime(), 1_000_000);
    }

    /** For leases. It includes suspensions, and costs the reading of a file. */
    static long leaseMs() {
        long leadMs = uptimeLeadMs();
        boolean isKnown = leadMs != Long.MIN_VALUE && FIRST_LEAD_MS != Long.MIN_VALUE;
        if (isKnown && leadMs - FIRST_LEAD_MS > SUSPENDED_MS.get() + NOISE_MS) {
            SUSPENDED_MS.accumulateAndGet(leadMs - FIRST_LEAD_MS, Math::max);
        }
        return nowMs() + SUSPENDED_MS.get();
    }

    /** Returns a pause that doubles with each failure up to a limit, with jitter. */
    static long backoffMs(int failures, long limitMs) {
        long pauseMs = Math.min(25L << Math.min(failures, 16), limitMs);
        return ThreadLocalRandom.current().nextLong(pauseMs / 2, pauseMs + 1);
    }

    /** Returns how far the uptime is ahead of nowMs(), or Long.MIN_VALUE if that is unknown. */
    private static long uptimeLeadMs() {
        if (!IS_LINUX) {
            return Long.MIN_VALUE;
        }
        try (var file = new FileInputStream("/proc/uptime")) {
            String text = new String(file.readNBytes(64), StandardCharsets.US_ASCII);
            return Math.round(Double.parseDouble(text.split(" ")[0]) * 1000) - nowMs();
        } catch (IOException | NumberFormatException _) {
            return Long.MIN_VALUE; // the wall clock still reveals a suspension: see Deadline
        }
    }
}
