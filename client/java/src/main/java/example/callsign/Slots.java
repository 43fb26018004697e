package example.callsign;

import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;

/**
 * Limits how many calls run at a time. Each needs a connection, and a new JVM cannot finish many
 * TLS handshakes within a timeout. So the limit begins low, and rises as calls get results.
 */
final class Slots {
    private static final int FIRST = 8;
    private static final int MAX = 64;
    private static final int RESULTS_FOR_EACH = 16; // further slot

    private final Semaphore free = new Semaphore(FIRST, true);
    private final AtomicInteger resultsToCome = new AtomicInteger((MAX - FIRST) * RESULTS_FOR_EACH);

    /** Returns false if none has become free in time. */
    boolean take(long timeoutMs) throws InterruptedException {
        return free.tryAcquire(timeoutMs, TimeUnit.MILLISECONDS);
    }

    void giveBack(boolean hasResult) {
        int left = hasResult ? resultsToCome.getAndUpdate(count -> Math.max(count - 1, 0)) : 0;
        free.release(left % RESULTS_FOR_EACH == 1 ? 2 : 1);
    }
}
