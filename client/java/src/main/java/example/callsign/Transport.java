package example.callsign;

import java.util.List;
import java.util.function.Function;

/** What the calls of a client share. Any thread may use it. */
final class Transport {
    private static final long FIRST_TLS_MS = 300; // the first handshakes of a JVM are slow

    final Settings settings;
    final List<Endpoint> endpoints;
    final Slots slots; // null for leases, whose requests wait for no other
    final Writer writer = new Writer();
    volatile int first; // the endpoint that gave the last result
    volatile boolean isClosed;
    private volatile long roundTripMs; // smoothed; a lost update does no harm

    Transport(Settings settings, Slots slots) {
        this.settings = settings;
        this.slots = slots;
        endpoints = settings.endpoints().stream().map(uri -> new Endpoint(uri, settings)).toList();
        roundTripMs = settings.endpoints().stream().anyMatch(Settings::isSecure) ? FIRST_TLS_MS : 0;
    }

    /** Gives a successful response to `parse`, which throws Json.Malformed if it is foreign. */
    <T> T send(Request request, Function<Response, T> parse) {
        return new Call<>(this, request, parse).run();
    }

    void noteRoundTrip(long latestMs) {
        roundTripMs = (3 * roundTripMs + latestMs) / 4;
    }

    /** A silence this long is usual at present, so further attempts would only add load. */
    long patienceMs() {
        return Math.min(3 * roundTripMs, settings.timeoutMs() / 3);
    }

    void close() {
        isClosed = true;
        endpoints.forEach(Endpoint::close);
    }
}
