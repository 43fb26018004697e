package example.callsign;

import java.util.HashSet;
import java.util.List;
import java.util.Set;

/** The running calls of {@link Client#lead}. They stop when the client closes or the JVM exits. */
final class Elections {
    final Transport transport;
    final Registry registry;
    final Variables variables;
    final RestoreGuard guard = new RestoreGuard(); // it outlasts each call
    private final Set<Election<?, ?>> running = new HashSet<>();
    private final Thread hook = new Thread(this::stop, "callsign-exit"); // while any is running
    private boolean isStopped;

    Elections(Transport transport, Registry registry, Variables variables) {
        this.transport = transport;
        this.registry = registry;
        this.variables = variables;
    }

    <T, E extends Exception> T lead(String name, LeadOptions options, Work<T, E> work)
            throws E, InterruptedException {
        var election = new Election<>(this, name, options, work);
        add(election);
        try {
            return election.run();
        } finally {
            remove(election);
        }
    }

    /** Waits for the work and the releases, unless this thread is interrupted. */
    void stop() {
        List<Election<?, ?>> all;
        synchronized (this) {
            isStopped = true;
            all = List.copyOf(running);
        }
        all.forEach(Election::stop);
        try {
            for (Election<?, ?> election : all) {
                election.awaitEnd();
            }
        } catch (InterruptedException _) {
            Thread.currentThread().interrupt();
        }
    }

    private synchronized void add(Election<?, ?> election) throws InterruptedException {
        if (isStopped || Thread.interrupted()) {
            throw new InterruptedException("the candidate was stopped before it began");
        }
        try {
            if (running.isEmpty()) {
                Runtime.getRuntime().addShutdownHook(hook);
            }
        } catch (IllegalStateException _) {
            throw new InterruptedException("the JVM is exiting");
        }
        running.add(election);
    }

    private synchronized void remove(Election<?, ?> election) {
        running.remove(election);
        try {
            if (running.isEmpty()) {
                Runtime.getRuntime().removeShutdownHook(hook);
            }
        } catch (IllegalStateException _) {
            isStopped = true; // the JVM is exiting
        }
    }
}
