package example.callsign;

import java.time.Duration;
import java.util.Map;

/** The requests for the lease of a node with a random id. */
final class Lease {
    final long nodeId = Writer.randomId();
    final String path = "/api/nodes/" + nodeId;
    private final Transport transport;
    private final RestoreGuard guard;
    private final Map<String, ?> description;
    private volatile long incarnation; // 0 if it has begun none

    Lease(Transport transport, RestoreGuard guard, Duration ttl, String address,
            Map<String, String> attributes) {
        this.transport = transport;
        this.guard = guard;
        description =
                Map.of("ttl_ms", ttl.toMillis(), "address", address, "attributes", attributes);
    }

    static void checkTtl(Duration ttl) {
        if (ttl.toMillis() < 1000 || ttl.toMillis() > 600_000) {
            throw new IllegalArgumentException("the ttl must be from 1 s to 10 min");
        }
    }

    /** Starts a platform thread, because busy virtual threads can delay another for seconds. */
    static Thread background(String name, Activity activity) {
        return Thread.ofPlatform().daemon().name("callsign-" + name).start(() -> {
            try {
                activity.run();
            } catch (InterruptedException _) {
                // Its owner has ended it.
            }
        });
    }

    interface Activity {
        void run() throws InterruptedException;
    }

    /** A timeout of 0 is that of the client. */
    Json take(long timeoutMs) {
        Request request = Request.write("PUT", path).json(description);
        request.timeoutMs = timeoutMs;
        return renew(request);
    }

    /** Takes the lease as a new incarnation, which no restore revives after its end. */
    void incarnate() {
        Request request = Request.write("PUT", path).query("incarnation", "new").json(description);
        incarnation = renew(request).number("incarnation");
    }

    long incarnation() {
        return incarnation;
    }

    /** Returns the revision of its last change. A restore gives all names the same one. */
    long readRevision() {
        return transport.send(new Request("GET", path), found -> found.json().number("revision"));
    }

    /** It gives up early, so that the caller's next one counts from a later time. */
    Json heartbeat(long ttlMs) {
        var request = new Request("POST", path + "/heartbeat").incarnation(incarnation);
        request.timeoutMs = Math.min(ttlMs / 3 + 200, 10_000);
        request.patienceMs = Math.min(ttlMs / 12, 400);
        request.isUrgent = true;
        return renew(request);
    }

    void revoke(Map<String, String> headers, long timeoutMs) {
        Request request = Request.write("DELETE", path).headers(headers);
        request.timeoutMs = timeoutMs;
        try {
            transport.send(request, response -> response.json().number("revision"));
        } catch (Refused e) {
            if (!e.isLeaseGone()) {
                throw e;
            }
        }
    }

    private Json renew(Request request) {
        long known = guard.revision();
        return transport.send(request, response -> {
            Json body = response.json();
            if (body.number("ttl_ms") < 1) {
                throw new Json.Malformed("no ttl");
            }
            guard.onResponse(known, response.number("Callsign-Revision"));
            return body;
        });
    }
}
