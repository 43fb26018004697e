package example.callsign;

/** A loss of the lock has ended the work, or has prevented a guarded write. */
public final class LeadershipLost extends CallsignException {
    private static final long serialVersionUID = 1;

    private final Cause cause;

    LeadershipLost(String name, Cause cause) {
        super("lock_not_held", "the leadership of " + name + " has ended: " + cause);
        this.cause = cause;
    }

    /** Returns why the leadership has ended. */
    public Cause cause() {
        return cause;
    }
}
