package example.callsign;

/**
 * What a leader does. It must end soon after its thread is interrupted.
 *
 * @param <T> its result
 * @param <E> the checked exception that it may throw
 */
@FunctionalInterface
public interface Work<T, E extends Exception> {
    /** Runs on a platform thread of its own, while the lock is held. */
    T run(Leadership leadership) throws E, InterruptedException;
}
