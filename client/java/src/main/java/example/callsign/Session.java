package example.callsign;

import java.util.Map;
import java.util.concurrent.Semaphore;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.locks.ReentrantLock;
import java.util.function.Consumer;

/**
 * A node with a lease, whose names end with the session or the program. Any thread may use it.
 *
 * <p>If the lease is lost, the session takes another, and registers those names again that are
 * still free. It reports the others to {@link SessionOptions#onLost}, and forgets them.
 */
public final class Session implements AutoCloseable {
    private static final long RETRY_MS = 250;

    private final Lease lease;
    private final long ttlMs;
    private final SessionNames names;
    private final Consumer<Session> onClose;
    private final RestoreGuard guard = new RestoreGuard();
    private final AtomicLong leases = new AtomicLong();
    private final ReentrantLock leaseLock = new ReentrantLock(); // no lease follows the revocation
    private final Semaphore heartbeats = new Semaphore(0);
    private final AtomicBoolean isClosed = new AtomicBoolean();
    private final Thread renewer;
    private final Thread repairer;

    Session(Transport transport, Registry registry, SessionOptions options,
            Consumer<Session> onClose) {
        this.onClose = onClose;
        ttlMs = options.ttl().toMillis();
        lease = new Lease(transport, guard, options.ttl(), options.address(), options.attributes());
        names = new SessionNames(registry, lease, this::generation, options.onLost());
        lease.incarnate();
        renewer = Lease.background("heartbeats", this::keepLease);
        repairer = Lease.background("names", this::keepNames);
    }

    /** Returns the id of the node, which stays the same with a new lease. */
    public long nodeId() {
        return lease.nodeId;
    }

    /** Registers a name, and replaces any holder. After {@link OutcomeUnknown}, call it again. */
    public Entry put(String name, long processId) {
        return put(name, processId, Condition.NONE);
    }

    /** Like {@link #put(String, long)}, with a condition. */
    public Entry put(String name, long processId, Condition condition) {
        checkOpen();
        long known = lease.incarnation();
        try {
            return names.put(name, processId, condition);
        } catch (Refused e) {
            if (!e.isLeaseGone()) {
                throw e;
            }
        }
        try {
            replaceLease(known);
        } catch (OutcomeUnknown e) { // that of the lease; the name is unchanged
            throw new Unavailable("unreachable", "the session has no lease: " + e.getMessage());
        }
        heartbeats.release(); // for the other names
        return names.put(name, processId, condition);
    }

    /** Removes a name if this session has it. After {@link OutcomeUnknown}, call it again. */
    public void remove(String name) {
        checkOpen();
        names.remove(name);
    }

    /** Removes all its names. If no replica responds, they end when the lease expires. */
    @Override
    public void close() {
        if (isClosed.getAndSet(true)) {
            return;
        }
        renewer.interrupt();
        if (repairer != Thread.currentThread()) {
            repairer.interrupt();
        }
        heartbeats.release();
        boolean wasInterrupted = Thread.interrupted();
        leaseLock.lock();
        try {
            lease.revoke(Map.of(), 0);
        } catch (CallsignException e) {
            Log.warn("the names of the session end only with its lease: " + e.getMessage());
        } finally {
            leaseLock.unlock();
            onClose.accept(this);
            if (wasInterrupted) {
                Thread.currentThread().interrupt();
            }
        }
    }

    private void checkOpen() {
        if (isClosed.get()) {
            throw new Unavailable("closed", "the session is closed");
        }
    }

    /** It rises whenever the cluster may have forgotten all names. */
    private long generation() {
        return leases.get() + guard.restores();
    }

    private void replaceLease(long known) {
        leaseLock.lock();
        try {
            checkOpen();
            if (lease.incarnation() == known) {
                leases.incrementAndGet(); // first, so that no name of the new lease is outdated
                lease.incarnate();
            }
        } finally {
            leaseLock.unlock();
        }
    }

    private void renew() {
        long known = lease.incarnation();
        try {
            names.onHeartbeat(lease.heartbeat(ttlMs).numberOrZero("names_changed"));
        } catch (Refused e) {
            if (!e.isLeaseGone()) {
                throw e;
            }
            replaceLease(known);
        }
    }

    private void keepLease() throws InterruptedException {
        var log = new Log("the session of node " + lease.nodeId);
        long dueMs = Clock.nowMs() + ttlMs / 4;
        while (!isClosed.get()) {
            Thread.sleep(Math.max(0, dueMs - Clock.nowMs()));
            dueMs = Clock.nowMs() + ttlMs / 4;
            try {
                renew();
                log.succeeded();
                heartbeats.release();
            } catch (CallsignException e) {
                log.failed(e);
                dueMs = Clock.nowMs() + Clock.backoffMs(4, Math.min(RETRY_MS, ttlMs / 20));
            }
        }
    }

    /** It has its own thread, so that many names or a slow handler delay no heartbeat. */
    private void keepNames() throws InterruptedException {
        var log = new Log("the check of the names of node " + lease.nodeId);
        for (heartbeats.acquire(); !isClosed.get(); heartbeats.acquire()) {
            heartbeats.drainPermits();
            try {
                names.restore();
                names.check(this::renew);
                log.succeeded();
            } catch (Refused e) {
                log.failed(e);
            } catch (CallsignException _) {
                // The heartbeats report an outage, and the next one that succeeds causes a retry.
            }
        }
    }
}
