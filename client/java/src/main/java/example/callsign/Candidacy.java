package example.callsign;

import java.util.List;
import java.util.Map;

/**
 * The requests of one attempt to win and hold a lock, with a lease of its own.
 *
 * <p>One thread takes and renews the lease. A second one acquires the lock, and then polls for its
 * loss. A third one keeps the deadline. All report to the tenure.
 */
final class Candidacy {
    private static final long ACQUIRE_WAIT_S = 2; // short, so that a frozen replica is noticed
    private static final long POLL_WAIT_S = 10;
    private static final long RETRY_MS = 250;
    private static final long REVOKE_MS = 300_000; // after an outage, the lease begins again

    final Tenure tenure;
    private final Elections elections;
    private final String name;
    private final Lease lease;
    private final Log log;
    private final Thread renewer;
    private volatile Thread poller; // null until the lease is taken
    private volatile Refused refusal;

    Candidacy(Elections elections, String name, Lease lease, long ttlMs, Log log) {
        this.elections = elections;
        this.name = name;
        this.lease = lease;
        this.log = log;
        tenure = new Tenure(ttlMs);
        Lease.background("deadline", tenure::keepDeadline);
        renewer = Lease.background("heartbeats", this::keepLease);
    }

    /** Returns the refusal that has ended the attempt and would end the next one too, or null. */
    Refused refusal() {
        return refusal;
    }

    /** Call it when the work has stopped. The returned thread ends when the lock is released. */
    Thread release() {
        tenure.end(Cause.CLOSED);
        renewer.interrupt();
        return Lease.background("release", () -> {
            renewer.join();
            if (poller == null) {
                return; // no acquire was sent, and an empty lease is harmless
            }
            poller.interrupt();
            try {
                lease.revoke(tenure.report(), REVOKE_MS);
            } catch (CallsignException e) {
                Log.warn(name + " is free only when its lease expires: " + e.getMessage());
            }
        });
    }

    private void keepLease() throws InterruptedException {
        // The heartbeats continue after a loss, so that no successor begins before the work stops.
        while (true) {
            long sentMs = Clock.leaseMs();
            boolean hadWon = tenure.token() != 0;
            try {
                long ttlMs = tenure.ttlMs();
                Json response = poller == null
                        ? lease.take(Math.min(ttlMs, 5000)) : lease.heartbeat(ttlMs);
                tenure.onRenewal(response, sentMs, hadWon);
            } catch (CallsignException e) {
                if (!survives(e, poller == null)) {
                    return;
                }
                log.failed(e);
                Thread.sleep(e instanceof Refused ? Clock.backoffMs(4, RETRY_MS) : 1);
                continue;
            }
            log.succeeded();
            if (poller == null) {
                poller = Lease.background("lock", this::followLock);
            }
            tenure.awaitHeartbeat(sentMs);
        }
    }

    private void followLock() throws InterruptedException {
        var acquireLog = new Log("the request for the lock " + name);
        long processId = Writer.randomId();
        long after = 0;
        while (tenure.cause() == null) {
            boolean isWaiting = tenure.token() == 0;
            try {
                if (isWaiting) {
                    acquire(processId);
                    acquireLog.succeeded();
                } else {
                    after = poll(after);
                }
            } catch (CallsignException e) {
                if (!survives(e, isWaiting)) {
                    return;
                }
                if (e instanceof Refused && isWaiting) { // the heartbeats report outages
                    acquireLog.failed(e);
                }
                Thread.sleep(e instanceof Refused ? 4 * RETRY_MS : RETRY_MS);
            }
        }
    }

    /** Ends the attempt if a retry is useless. `isFirst`: the program's arguments may be wrong. */
    private boolean survives(CallsignException error, boolean isFirst) {
        if (error instanceof Refused refused) {
            if (refused.isLeaseGone()) {
                tenure.end(Cause.LEASE_ENDED);
                return false;
            }
            if (isFirst && !refused.mayPass()) {
                refusal = refused;
                tenure.end(Cause.CLOSED);
                return false;
            }
        }
        return !elections.transport.isClosed;
    }

    private void acquire(long processId) {
        Request request = new Request("POST", "/api/locks").waitSeconds(ACQUIRE_WAIT_S);
        request.query("env_id", elections.registry.envId());
        var item = Map.of("name", name, "process_id", processId);
        request.json(Map.of("node_id", lease.nodeId, "acquire", List.of(item)));
        Json ticket = elections.transport.send(request, response -> {
            List<Json> results = response.json().list("acquire", Json.class);
            Json result = results.isEmpty() ? Json.EMPTY : results.getFirst();
            if (result.text("state").equals("held") && result.number("token") == 0) {
                throw new Json.Malformed("no token");
            }
            return result;
        });
        switch (ticket.text("state")) {
            case "held" -> {
                elections.guard.onToken(ticket.number("token"));
                tenure.onGrant(ticket.number("token"));
            }
            case "waiting" -> { }
            case "lost" -> tenure.end(Cause.REMOVED);
            // A claim or a full quota can pass, as with the status 507.
            default -> throw new Refused(507, ticket.text("code"), "the lock is refused");
        }
    }

    /** Reports a loss sooner than the next heartbeat. Returns the position for the next poll. */
    private long poll(long after) {
        Request request = new Request("GET", lease.path + "/locks").waitSeconds(POLL_WAIT_S);
        return elections.transport.send(request.query("after", after), response -> {
            Json page = response.json();
            if (page.has("summary") && page.object("summary").number("held") == 0) {
                tenure.end(Cause.REMOVED);
            }
            return page.number("after");
        });
    }
}
