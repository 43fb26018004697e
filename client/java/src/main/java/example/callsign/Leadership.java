package example.callsign;

import java.time.Duration;
import java.util.Objects;
import java.util.Optional;

/** What the work of a leader knows about its lock. Any thread may use it. */
public final class Leadership {
    private final String name;
    private final Tenure tenure;
    private final Registry registry;
    private final Sequence sequence = new Sequence();

    Leadership(String name, Tenure tenure, Registry registry) {
        this.name = name;
        this.tenure = tenure;
        this.registry = registry;
    }

    /** Returns the fencing token, which is higher for each later holder of the name. */
    public long token() {
        return tenure.token();
    }

    /** Tests the deadline now, so it is right even after a pause. Once false, it stays false. */
    public boolean isLeading() {
        return tenure.leftMs() > 0;
    }

    /** Returns the time until the work is told to stop, unless a heartbeat succeeds first. */
    public Duration timeLeft() {
        return Duration.ofMillis(tenure.leftMs());
    }

    /** Returns why the leadership has ended, or nothing while it lasts. */
    public Optional<Cause> cause() {
        return Optional.ofNullable(tenure.cause());
    }

    /**
     * Sets a value only if the cluster still has this lock, and returns its revision.
     *
     * @throws LeadershipLost if it has not
     */
    public long setValue(String key, byte[] bytes) {
        return setValue(key, bytes, Condition.NONE);
    }

    /** Like {@link #setValue(String, byte[])}, with a condition. */
    public long setValue(String key, byte[] bytes, Condition condition) {
        return change(registry.valueChange(key, Objects.requireNonNull(bytes), condition));
    }

    /**
     * Removes a value only if the cluster still has this lock.
     *
     * @throws LeadershipLost if it has not
     */
    public void removeValue(String key) {
        removeValue(key, Condition.NONE);
    }

    /** Like {@link #removeValue(String)}, with a condition. */
    public void removeValue(String key, Condition condition) {
        change(registry.valueChange(key, null, condition));
    }

    private long change(Request request) {
        if (!tenure.mayBeHeld()) {
            throw new LeadershipLost(name, tenure.cause());
        }
        request.sequence = sequence;
        request.mayBeSent = tenure::mayBeHeld;
        try {
            return registry.change(request.query("lock", name).query("token", token()));
        } catch (Conflict | Unavailable e) {
            if (!e.code().equals("lock_not_held")) {
                throw e;
            }
            // This is no Conflict, so that a loop of compare-and-set ends.
            tenure.end(Cause.REMOVED);
            throw new LeadershipLost(name, tenure.cause());
        }
    }
}
