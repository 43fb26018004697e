package example.callsign;

/** Notices a restored or rebuilt cluster, which may not know a holder that is still working. */
final class RestoreGuard {
    private static final long RESTORE_JUMP = 500_000_000; // revisions

    private long revision; // 0 before the first response
    private long restores;
    private long noticedMs;

    synchronized long revision() {
        return revision;
    }

    synchronized long restores() {
        return restores;
    }

    /** `known` is revision() from before the request, because responses overtake each other. */
    synchronized void onResponse(long known, long latest) {
        if (latest != 0 && latest < known) {
            notice(latest);
        }
        onToken(latest);
        revision = Math.max(revision, latest);
    }

    synchronized void onToken(long token) {
        if (revision != 0 && token - revision >= RESTORE_JUMP) {
            notice(token);
        }
    }

    /** Whether every holder with this ttl has stopped since the last restore. */
    synchronized boolean isSafe(long ttlMs) {
        return restores == 0 || Clock.nowMs() - noticedMs > ttlMs;
    }

    private void notice(long latest) {
        revision = latest;
        restores++;
        noticedMs = Clock.nowMs();
    }
}
