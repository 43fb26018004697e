package example.callsign;

/** Why a leadership has ended. */
public enum Cause {
    /** The name was moved, paused, removed or replaced. */
    REMOVED,
    /** The lease has expired or was revoked. */
    LEASE_ENDED,
    /** No heartbeat has proven the lock in time. */
    NO_PROOF,
    /** The caller of {@code lead} was interrupted, the client was closed, or the JVM exits. */
    CLOSED,
    /** The work has returned. */
    RELEASED
}
