package example.callsign;

import java.io.IOException;
import java.time.Duration;
import java.util.Iterator;
import java.util.List;
import java.util.Map;
import java.util.NoSuchElementException;
import java.util.Optional;
import java.util.function.Consumer;

/**
 * A copy of the names with one prefix, which resumes by itself after an outage. Its events begin
 * with a put for each name, and then {@link Event.Synced}. Any thread may use it.
 *
 * <p>The copy stays current even if the program takes no events. A program that falls more than
 * 100,000 events behind gets only the last one for each name, and then {@code Synced}.
 */
public final class Watch implements AutoCloseable, Iterable<Event> {
    private static final long PAUSE_MAX_MS = 2000;

    private final Registry registry;
    private final Transport transport;
    private final String prefix;
    private final Consumer<Watch> onClose;
    private final Log log;
    private final Thread reader;
    private final Object lock = new Object(); // for the following
    private final Mirror mirror = new Mirror();
    private final Backlog backlog = new Backlog();
    private Map<String, Entry> snapshot; // null after a change
    private boolean isSynced;
    private boolean isConnected;
    private boolean isClosed;
    private Refused refusal;

    Watch(Registry registry, String prefix, Consumer<Watch> onClose) {
        this.registry = registry;
        this.prefix = Request.wellFormed(prefix);
        this.onClose = onClose;
        transport = registry.transport();
        log = new Log("the watch of \"" + prefix + "\"");
        reader = Lease.background("watch", this::follow);
    }

    /**
     * Returns the entries by name, which may be ahead of the events. During an outage, they are
     * the last known ones. The first call waits for them up to the client's timeout.
     *
     * @throws Unavailable if no replica has listed them yet, or the watch is closed
     */
    public Map<String, Entry> entries() throws InterruptedException {
        synchronized (lock) {
            long untilMs = Clock.nowMs() + transport.settings.timeoutMs();
            while (!isSynced && !hasEnded() && Clock.nowMs() < untilMs) {
                lock.wait(Math.max(1, untilMs - Clock.nowMs()));
            }
            if (refusal != null) {
                throw refusal;
            }
            if (!isSynced || isClosed) {
                throw new Unavailable(isClosed ? "closed" : "unreachable", "the watch has no copy");
            }
            if (snapshot == null) {
                snapshot = Map.copyOf(mirror.entries());
            }
            return snapshot;
        }
    }

    /** Returns whether a replica keeps the copy current. */
    public boolean isConnected() {
        synchronized (lock) {
            return isConnected && !isClosed;
        }
    }

    /**
     * Returns the next event, or nothing after the timeout or if the watch is closed.
     *
     * @throws Refused if the cluster refuses the prefix or the token, which ends the watch
     */
    public Optional<Event> poll(Duration timeout) throws InterruptedException {
        synchronized (lock) {
            long untilMs = Clock.nowMs() + timeout.toMillis();
            while (backlog.isEmpty() && !hasEnded() && Clock.nowMs() < untilMs) {
                lock.wait(Math.max(1, untilMs - Clock.nowMs()));
            }
            if (backlog.isEmpty() && refusal != null) {
                throw refusal;
            }
            return isClosed || backlog.isEmpty() ? Optional.empty() : Optional.of(backlog.take());
        }
    }

    /** Waits for each event. It ends when the watch is closed, or the thread is interrupted. */
    @Override
    public Iterator<Event> iterator() {
        return new Iterator<>() {
            private Event event;

            @Override
            public boolean hasNext() {
                try {
                    if (event == null) {
                        event = poll(Duration.ofDays(365_000)).orElse(null);
                    }
                } catch (InterruptedException _) {
                    Thread.currentThread().interrupt();
                }
                return event != null;
            }

            @Override
            public Event next() {
                if (!hasNext()) {
                    throw new NoSuchElementException();
                }
                Event next = event;
                event = null;
                return next;
            }
        };
    }

    @Override
    public void close() {
        synchronized (lock) {
            isClosed = true;
            lock.notifyAll();
        }
        reader.interrupt();
        onClose.accept(this);
    }

    private boolean hasEnded() {
        return isClosed || refusal != null;
    }

    private void follow() throws InterruptedException {
        int count = transport.endpoints.size();
        int failures = 0; // since the last step
        int refusals = 0; // in a row
        for (int turn = transport.first; !transport.isClosed; turn = (turn + 1) % count) {
            Endpoint endpoint = transport.endpoints.get(turn);
            String token = transport.settings.token().get();
            String problem;
            try {
                problem = read(endpoint, token);
            } catch (Refused e) {
                problem = e.getMessage();
                refusals = token.equals(transport.settings.token().reload()) ? refusals + 1 : 0;
                if (refusals >= count) {
                    end(e);
                    return;
                }
            }
            if (disconnect()) {
                failures = 0;
                refusals = 0;
            } else if (++failures >= count) {
                log.failed(new Unavailable("unreachable", endpoint + ": " + problem));
            }
            // The shortest pause lets the heartbeats of a failed replica reconnect first.
            Thread.sleep(Clock.backoffMs(3 + failures / count, PAUSE_MAX_MS));
        }
    }

    /** Returns why the stream has ended. */
    private String read(Endpoint endpoint, String token) throws InterruptedException {
        Request request = registry.read("/api/watch").query("prefix", prefix);
        request.headers(Map.of("Callsign-Ping", "1", "Callsign-Names-Only", "1"));
        synchronized (lock) {
            mirror.resume(request);
        }
        try (var stream = new EventStream(endpoint, request, token)) {
            while (true) {
                EventStream.Message message = stream.next();
                if (message.kind().equals("unavailable")) {
                    return Json.parse(message.data()).text("message");
                }
                if (apply(message)) {
                    log.succeeded();
                }
            }
        } catch (IOException | Json.Malformed e) {
            return e.getMessage();
        }
    }

    /** Returns whether the message completes a step. */
    private boolean apply(EventStream.Message message) {
        synchronized (lock) {
            List<Event> step = mirror.onEvent(message.kind(), message.data(), message.hasId());
            if (step == null) {
                return false;
            }
            isSynced = true;
            isConnected = true;
            if (!step.isEmpty()) {
                snapshot = null;
                backlog.add(step, mirror.revision());
                lock.notifyAll();
            }
            return true;
        }
    }

    /** Returns whether the stream has completed a step. */
    private boolean disconnect() {
        synchronized (lock) {
            boolean wasConnected = isConnected;
            isConnected = false;
            return wasConnected;
        }
    }

    private void end(Refused refused) {
        Log.warn("the watch of \"" + prefix + "\" has ended: " + refused.getMessage());
        synchronized (lock) {
            refusal = refused;
            lock.notifyAll();
        }
    }
}
