package example.callsign;

/**
 * How long a holder may work, by the lease clock. A jump of the wall clock counts as time that has
 * passed, because the lease clock of a paused machine may stand still. It is not thread-safe.
 */
final class Deadline {
    private static final long JUMP_MS = 1000;
    private static final long GRACE_MS = 3000; // for a proof, since a jump may be a correction

    private final long askedTtlMs;
    private long ttlMs;
    private long provenMs = Clock.leaseMs(); // when the last proof was sent
    private long stopMs = provenMs; // a quarter of the ttl before the lease can end
    private long wallLeadMs = System.currentTimeMillis() - provenMs;
    private long jumpedMs = provenMs - 1;
    private boolean needsProof;

    Deadline(long ttlMs) {
        this.askedTtlMs = ttlMs;
        this.ttlMs = ttlMs;
    }

    long ttlMs() {
        return ttlMs;
    }

    long provenMs() {
        return provenMs;
    }

    /** Whether no heartbeat that was sent after the last jump has proven the lock. */
    boolean needsProof() {
        return needsProof;
    }

    /** Returns the time until the work must stop, after a look at the wall clock. */
    long leftMs() {
        // The wall clock is read first, so that a delay between the two is no jump.
        long wallMs = System.currentTimeMillis();
        long nowMs = Clock.leaseMs();
        long gainMs = wallMs - nowMs - wallLeadMs;
        if (gainMs >= JUMP_MS) {
            stopMs = Math.min(stopMs, Math.max(stopMs - gainMs, nowMs + GRACE_MS));
            jumpedMs = nowMs;
            needsProof = true;
        }
        if (Math.abs(gainMs) >= JUMP_MS) {
            wallLeadMs += gainMs;
        }
        return stopMs - nowMs;
    }

    /** Whether half of the ttl remains. */
    boolean mayBegin() {
        return leftMs() >= ttlMs / 4 && !needsProof;
    }

    void extend(long sentMs, long grantedTtlMs) {
        leftMs();
        if (sentMs > jumpedMs) {
            ttlMs = Math.min(askedTtlMs, grantedTtlMs);
            provenMs = sentMs;
            stopMs = sentMs + ttlMs - ttlMs / 4;
            needsProof = false;
        }
    }
}
