package example.callsign;

import java.util.Map;

/**
 * The state of one attempt to win and hold a lock, which its threads share.
 *
 * <pre>
 * waiting --onGrant()--> granted --awaitBegin()--> working --finish()--> finished
 * </pre>
 *
 * <p>end() gives it a cause in any state. The first cause stays, and interrupts the work.
 */
final class Tenure {
    private static final long LOOK_EVERY_MS = 200; // at the clocks

    private final Deadline deadline;
    private long token; // 0 until the grant
    private Cause cause;
    private Thread worker; // null until the work begins
    private long beganMs;
    private long workedMs;
    private Throwable failure;
    private boolean isFinished;
    private boolean isLeaseGone; // also if that is not the first cause

    Tenure(long ttlMs) {
        deadline = new Deadline(ttlMs);
    }

    synchronized long token() {
        return token;
    }

    synchronized long ttlMs() {
        return deadline.ttlMs();
    }

    /** Returns null while the attempt lasts. */
    synchronized Cause cause() {
        leftMs();
        return cause;
    }

    /** Returns 0 from the end on. A waiter has no work to stop, and so keeps its place. */
    synchronized long leftMs() {
        long leftMs = deadline.leftMs();
        if (leftMs <= 0 && worker != null) {
            end(Cause.NO_PROOF);
        }
        return cause == null ? Math.max(leftMs, 0) : 0;
    }

    /** Whether the lock may still exist. Otherwise a rebuilt cluster can have reused its token. */
    synchronized boolean mayBeHeld() {
        return !isLeaseGone && !isFinished;
    }

    synchronized void end(Cause first) {
        isLeaseGone |= first == Cause.LEASE_ENDED;
        if (cause != null) {
            return;
        }
        cause = first;
        notifyAll();
        if (worker != null && !isFinished) {
            // Within the monitor, so that work which has seen the cause gets no later interrupt.
            worker.interrupt();
        }
    }

    synchronized void onGrant(long granted) {
        token = granted;
        notifyAll();
    }

    /** `hadWon` says whether the token was known when the heartbeat or the lease was sent. */
    synchronized void onRenewal(Json response, long sentMs, boolean hadWon) {
        leftMs(); // a proof that comes too late revives nothing
        Json locks = response.object("locks");
        boolean isProof = token == 0 || token == locks.numberOrZero("tokens");
        if (locks.numberOrZero("lost") > 0 || hadWon && !isProof) {
            end(Cause.REMOVED);
        } else if (isProof && cause == null) {
            deadline.extend(sentMs, response.number("ttl_ms"));
            notifyAll();
        }
    }

    /** Returns when the heartbeat after one that was sent at that time is due. */
    synchronized void awaitHeartbeat(long sentMs) throws InterruptedException {
        while (true) {
            leftMs();
            boolean isUrgent = deadline.needsProof() && cause == null;
            long pauseMs = sentMs + (isUrgent ? 50 : deadline.ttlMs() / 6) - Clock.leaseMs();
            if (pauseMs <= 0) {
                return;
            }
            wait(Math.min(pauseMs, LOOK_EVERY_MS));
        }
    }

    /** Ends the tenure at its deadline, whatever its other threads are waiting for. */
    synchronized void keepDeadline() throws InterruptedException {
        for (long leftMs = leftMs(); cause == null; leftMs = leftMs()) {
            wait(leftMs == 0 ? LOOK_EVERY_MS : Math.min(leftMs, LOOK_EVERY_MS));
        }
    }

    /** Makes this thread the worker when work may begin. Returns false if the attempt ends. */
    synchronized boolean awaitBegin(RestoreGuard guard, long ttlMs) throws InterruptedException {
        while (cause == null) {
            if (token != 0 && deadline.mayBegin() && guard.isSafe(ttlMs)) {
                worker = Thread.currentThread();
                beganMs = Clock.leaseMs();
                return true;
            }
            wait(LOOK_EVERY_MS);
        }
        return false;
    }

    /** Records the end of the work. `thrown` is null unless it has failed. */
    synchronized void finish(Throwable thrown) {
        isFinished = true;
        failure = thrown;
        boolean hasLapsed = deadline.leftMs() <= 0;
        end(hasLapsed ? Cause.NO_PROOF : Cause.RELEASED);
        // Without a proof, the process may have been suspended since the last one.
        long endedMs = hasLapsed || isUnrenewed() ? deadline.provenMs() : Clock.leaseMs();
        workedMs = Math.max(0, endedMs - beganMs);
    }

    /** Returns the headers that tell `callsign ps` and `callsign history` how the work ended. */
    synchronized Map<String, String> report() {
        if (failure != null) {
            // Only the type is reported, because the message may contain secrets.
            return report("failed", failure.getClass().getName().replaceAll("[^ -~]", "?"));
        }
        if (isFinished && isUnrenewed()) {
            return report("failed", "lease not renewed");
        }
        return report(cause == Cause.RELEASED ? "succeeded" : "stopped", "");
    }

    private Map<String, String> report(String outcome, String reason) {
        return Map.of(
                "Callsign-Outcome", outcome,
                "Callsign-Reason", reason.substring(0, Math.min(reason.length(), 120)),
                "Callsign-Duration-Ms", Long.toString(workedMs));
    }

    private boolean isUnrenewed() {
        return cause == Cause.NO_PROOF || cause == Cause.LEASE_ENDED;
    }
}
