package example.callsign;

import java.io.InterruptedIOException;
import java.nio.channels.ClosedByInterruptException;
import java.time.Duration;
import java.util.Locale;
import java.util.Map;
import java.util.stream.Stream;

/**
 * One call of {@link Client#lead}. It has a thread of its own, which waits for the lock, runs the
 * work and releases the lock. So an interruption of the caller is never taken for a loss.
 */
final class Election<T, E extends Exception> {
    private static final long BETWEEN_ATTEMPTS_MS = 100;

    private final Elections elections;
    private final String name;
    private final LeadOptions options;
    private final Work<T, E> work;
    private final Log log;
    private final Thread thread;
    private Candidacy candidacy;
    private boolean isStopped;
    // The caller reads these when the thread has ended.
    private Cause cause; // null if no work has begun
    private T result;
    private Throwable failure;

    Election(Elections elections, String name, LeadOptions options, Work<T, E> work) {
        this.elections = elections;
        this.name = Request.wellFormed(name);
        this.options = options;
        this.work = work;
        log = new Log("the candidate for " + name);
        thread = Thread.ofPlatform().name("callsign-lead-" + name).unstarted(this::compete);
    }

    /** Returns only after the work has ended, even if it is interrupted. */
    @SuppressWarnings("unchecked") // the work throws no other checked exception
    T run() throws E, InterruptedException {
        thread.start();
        boolean isInterrupted = false;
        while (thread.isAlive()) {
            try {
                thread.join();
            } catch (InterruptedException _) {
                isInterrupted = true;
                stop();
            }
        }
        boolean isLoss = cause != null && cause != Cause.RELEASED && cause != Cause.CLOSED;
        if (failure == null && (isLoss ? isStopped() : cause != Cause.RELEASED)) {
            throw new InterruptedException("the candidate for " + name + " was stopped");
        }
        if (isInterrupted) {
            Thread.currentThread().interrupt();
        }
        return switch (failure) {
            case null -> {
                if (isLoss) {
                    throw new LeadershipLost(name, cause);
                }
                yield result;
            }
            case Error error -> throw error;
            default -> throw (E) failure;
        };
    }

    synchronized void stop() {
        isStopped = true;
        if (candidacy != null) {
            candidacy.tenure.end(Cause.CLOSED);
        }
    }

    /** Waits up to one ttl, because the work may itself be waiting for the exit of the JVM. */
    void awaitEnd() throws InterruptedException {
        if (thread != Thread.currentThread() && thread.isAlive()) {
            thread.join(options.ttl());
        }
    }

    private synchronized boolean isStopped() {
        return isStopped;
    }

    private void compete() {
        try {
            Map<String, String> attributes = elections.variables.holderAttributes();
            if (options.role() != LeadOptions.Role.NONE) {
                attributes.put("callsign.role", options.role().name().toLowerCase(Locale.ROOT));
            }
            while (failure == null && cause == null && beginAttempt(attributes)) {
                attempt();
            }
        } catch (InterruptedException _) {
            stop();
        } catch (RuntimeException | Error e) {
            failure = e;
        }
    }

    private synchronized boolean beginAttempt(Map<String, String> attributes) {
        if (isStopped) {
            return false;
        }
        var lease = new Lease(elections.transport, elections.guard, options.ttl(),
                options.address(), attributes);
        candidacy = new Candidacy(elections, name, lease, options.ttl().toMillis(), log);
        return true;
    }

    private void attempt() throws InterruptedException {
        Tenure tenure = candidacy.tenure;
        try {
            if (tenure.awaitBegin(elections.guard, options.ttl().toMillis())) {
                runWork(tenure);
            } else {
                failure = candidacy.refusal();
            }
        } finally {
            awaitRelease(candidacy.release());
        }
        if (cause == null && !isStopped()) {
            Thread.sleep(BETWEEN_ATTEMPTS_MS);
        }
    }

    private void runWork(Tenure tenure) {
        try {
            result = work.run(new Leadership(name, tenure, elections.registry));
        } catch (Exception | Error e) {
            boolean hasObeyed = tenure.cause() != null && standsForStop(e);
            failure = hasObeyed ? null : e;
        }
        tenure.finish(failure);
        cause = tenure.cause();
    }

    /** After this time, the release continues in the background. */
    private void awaitRelease(Thread release) {
        long limitMs = Math.min(options.ttl().toMillis() / 2,
                elections.transport.settings.timeoutMs());
        long untilMs = Clock.nowMs() + limitMs;
        while (release.isAlive() && Clock.nowMs() < untilMs) {
            try {
                release.join(Duration.ofMillis(untilMs - Clock.nowMs()));
            } catch (InterruptedException _) {
                // That was meant for the work.
            }
        }
    }

    /** Whether the exception only says that the work was told to stop. */
    private static boolean standsForStop(Throwable thrown) {
        return Stream.iterate(thrown, one -> one != null, Throwable::getCause).limit(16)
                .anyMatch(one -> one instanceof InterruptedException
                        || one instanceof ClosedByInterruptException
                        || one.getClass() == InterruptedIOException.class
                        || one instanceof LeadershipLost);
    }
}
