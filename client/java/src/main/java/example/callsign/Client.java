package example.callsign;

import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ThreadLocalRandom;

/**
 * A client of one cluster. Any thread may use it, and it does not keep the JVM alive.
 *
 * <p>Ids, revisions and tokens are unsigned. Each call throws a {@link CallsignException} if it
 * fails. An interrupted call keeps the interrupt status of its thread, and throws {@link
 * OutcomeUnknown} if it has sent a write, or else {@link Unavailable}.
 */
public final class Client implements AutoCloseable {
    private final Registry registry;
    private final Transport leases; // separate connections, so that calls delay no heartbeat
    private final Elections elections;
    private final Set<Session> sessions = ConcurrentHashMap.newKeySet();
    private final Set<Watch> watches = ConcurrentHashMap.newKeySet();
    private volatile boolean isClosed;

    /**
     * Takes its settings from the CALLSIGN_ variables. It does not connect yet.
     *
     * @throws IllegalArgumentException if a setting or a file that it names is invalid
     */
    public Client() {
        this(new Builder());
    }

    private Client(Builder options) {
        Settings settings = Settings.of(options);
        registry = new Registry(new Transport(settings, new Slots()), options.envId);
        leases = new Transport(settings, null);
        leases.first = ThreadLocalRandom.current().nextInt(settings.endpoints().size());
        elections = new Elections(leases, registry, options.variables);
    }

    /** Returns a builder, whose options replace the variables. */
    public static Builder builder() {
        return new Builder();
    }

    /** Returns the entry of a name, or throws {@link NotFound}. */
    public Entry get(String name) {
        return registry.get(name, false);
    }

    /** Like {@link #get}, with the address of the node. */
    public Entry getWithAddress(String name) {
        return registry.get(name, true);
    }

    /** Returns the names with a prefix in byte order. Each 1,000 are read at one revision. */
    public List<Entry> list(String prefix) {
        return registry.list(prefix, false);
    }

    /** Like {@link #list}, with the addresses of the nodes. */
    public List<Entry> listWithAddresses(String prefix) {
        return registry.list(prefix, true);
    }

    /** Registers a name, and replaces any holder. Use a session for names that end with you. */
    public Entry put(String name, long nodeId, long processId) {
        return put(name, nodeId, processId, Condition.NONE);
    }

    /** Registers a name, or throws {@link Conflict}. */
    public Entry put(String name, long nodeId, long processId, Condition condition) {
        return registry.put(name, nodeId, processId, condition);
    }

    /** Removes a name and returns its entry, or throws {@link NotFound}. */
    public Entry remove(String name) {
        return remove(name, Condition.NONE);
    }

    /** Like {@link #remove(String)}, with a condition. */
    public Entry remove(String name, Condition condition) {
        return registry.remove(name, condition);
    }

    /** Returns a value, or throws {@link NotFound}. */
    public Value getValue(String key) {
        return registry.getValue(key);
    }

    /** Sets a value of up to 32 KiB, and returns its revision. */
    public long setValue(String key, byte[] bytes) {
        return setValue(key, bytes, Condition.NONE);
    }

    /** Like {@link #setValue(String, byte[])}, with a condition. */
    public long setValue(String key, byte[] bytes, Condition condition) {
        return registry.change(registry.valueChange(key, Objects.requireNonNull(bytes), condition));
    }

    /** Removes a value, or throws {@link NotFound}. */
    public void removeValue(String key) {
        removeValue(key, Condition.NONE);
    }

    /** Like {@link #removeValue(String)}, with a condition. */
    public void removeValue(String key, Condition condition) {
        registry.change(registry.valueChange(key, null, condition));
    }

    /** Opens a session with the default options. */
    public Session session() {
        return session(SessionOptions.DEFAULT);
    }

    /** Takes a lease, which is renewed until the session or the client is closed. */
    public Session session(SessionOptions options) {
        var session = new Session(leases, registry, options, sessions::remove);
        sessions.add(session);
        if (isClosed) {
            session.close();
        }
        return session;
    }

    /** Begins to follow the names with a prefix. It does not wait for a replica. */
    public Watch watch(String prefix) {
        var watch = new Watch(registry, prefix, watches::remove);
        watches.add(watch);
        if (isClosed) {
            watch.close();
        }
        return watch;
    }

    /** Like {@link #lead(String, LeadOptions, Work)}, with the default options. */
    public <T, E extends Exception> T lead(String name, Work<T, E> work)
            throws E, InterruptedException {
        return lead(name, LeadOptions.DEFAULT, work);
    }

    /**
     * Waits until this program is elected, runs the work once, and releases the lock when the work
     * has returned. The wait outlasts outages. The work's thread is interrupted when it must stop.
     *
     * @return the result of the work
     * @throws E if the work throws it
     * @throws LeadershipLost if the lock was lost during the work; call it again to compete again
     * @throws InterruptedException if this thread is interrupted, the client is closed, or the JVM
     *     exits; the work has ended by then
     * @throws Refused if the name or an option is invalid
     */
    public <T, E extends Exception> T lead(String name, LeadOptions options, Work<T, E> work)
            throws E, InterruptedException {
        return elections.lead(name, options, Objects.requireNonNull(work));
    }

    /** Stops its leaders and waits up to their ttl for them, and closes sessions and watches. */
    @Override
    public void close() {
        isClosed = true;
        boolean wasInterrupted = Thread.interrupted();
        elections.stop();
        sessions.forEach(Session::close);
        watches.forEach(Watch::close);
        registry.transport().close();
        leases.close();
        if (wasInterrupted) {
            Thread.currentThread().interrupt();
        }
    }

    /** The options of a client. */
    public static final class Builder {
        Variables variables = new Variables(System.getenv());
        String endpoints;
        Path tokenFile;
        Path ca;
        Path cert;
        Path key;
        long envId = 1;
        Duration timeout = Duration.ofSeconds(5);

        private Builder() { }

        /** Sets all replicas, each as "host:port" or as a URL. */
        public Builder endpoints(String... all) {
            endpoints = String.join(",", all);
            return this;
        }

        /** Sets the file with the access token. */
        public Builder tokenFile(Path file) {
            tokenFile = file;
            return this;
        }

        /** Sets a PEM file with the only CAs to trust. */
        public Builder ca(Path file) {
            ca = file;
            return this;
        }

        /** Sets a PEM file with the client's certificate. */
        public Builder cert(Path file) {
            cert = file;
            return this;
        }

        /** Sets a PEM file with the key of that certificate, in PKCS #8. */
        public Builder key(Path file) {
            key = file;
            return this;
        }

        /** Sets the environment of all names and values; the default is 1. */
        public Builder envId(long id) {
            envId = id;
            return this;
        }

        /** Sets the time for one call with all its attempts, from 1 ms to 5 min; by default 5 s. */
        public Builder timeout(Duration limit) {
            // The cluster remembers an idempotency key for 10 minutes.
            if (limit.toMillis() < 1 || limit.toMillis() > 300_000) {
                throw new IllegalArgumentException("the timeout must be from 1 ms to 5 min");
            }
            timeout = limit;
            return this;
        }

        /** Throws {@link IllegalArgumentException} if a setting or a file is invalid. */
        public Client build() {
            return new Client(this);
        }
    }
}
