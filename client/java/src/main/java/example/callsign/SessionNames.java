package example.callsign;

import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.function.Consumer;
import java.util.function.LongSupplier;
import java.util.stream.Gatherers;

/** The names of a session. The changes of one name take turns. */
final class SessionNames {
    /** One registration. The next one is another object, even for the same process. */
    private record Kept(long processId, long generation) { }

    private final Registry registry;
    private final Lease lease;
    private final long nodeId;
    private final LongSupplier generation;
    private final Consumer<String> onLost;
    private final Map<String, Kept> kept = new HashMap<>();
    private final Set<String> changing = new HashSet<>();
    private final Set<String> unchecked = new HashSet<>();
    private long namesChanged;

    SessionNames(Registry registry, Lease lease, LongSupplier generation, Consumer<String> onLost) {
        this.registry = registry;
        this.lease = lease;
        this.nodeId = lease.nodeId;
        this.generation = generation;
        this.onLost = onLost;
    }

    Entry put(String name, long processId, Condition condition) {
        Kept state = beginChange(name);
        try {
            var wanted = new Kept(processId, generation.getAsLong());
            Entry entry = register(name, processId, condition);
            state = wanted;
            return entry;
        } catch (OutcomeUnknown e) {
            if (state != null && state.processId() != processId) {
                state = null; // restoring it could undo this put
            }
            throw e;
        } finally {
            endChange(name, state);
        }
    }

    void remove(String name) {
        Kept state = beginChange(name);
        try {
            removeOwn(name, state == null ? 0 : state.processId());
            state = null;
        } catch (OutcomeUnknown e) {
            state = null;
            throw e;
        } finally {
            endChange(name, state);
        }
    }

    synchronized void onHeartbeat(long latest) {
        if (latest != namesChanged) {
            namesChanged = latest;
            unchecked.addAll(kept.keySet());
            unchecked.addAll(changing); // a put may be applied and replaced before its response
        }
    }

    /** Registers the names of earlier generations again. */
    void restore() {
        for (String name : outdated()) {
            Kept state = beginChange(name);
            boolean isLost = false;
            try {
                long current = generation.getAsLong();
                if (state != null && state.generation() != current) {
                    registerAgain(name, state.processId());
                    state = new Kept(state.processId(), current);
                }
            } catch (Conflict e) {
                if (e.isLeaseGone()) {
                    return; // the next heartbeat notices that
                }
                state = null;
                isLost = true;
            } finally {
                endChange(name, state);
            }
            if (isLost) {
                report(name);
            }
        }
    }

    /** Reports lost names. A later heartbeat tells their loss from the end of the lease. */
    void check(Runnable heartbeat) {
        Map<String, Kept> due = takeUnchecked();
        var suspects = new HashMap<>(due);
        try {
            var parts = due.keySet().stream()
                    .gather(Gatherers.windowFixed(Registry.LOOKUP_NAMES_MAX)).toList();
            for (List<String> part : parts) {
                for (Entry entry : registry.lookUp(part)) {
                    suspects.computeIfPresent(entry.name(),
                            (_, own) -> entry.belongsTo(nodeId, own.processId()) ? null : own);
                }
            }
            if (!suspects.isEmpty()) {
                heartbeat.run();
            }
        } catch (CallsignException e) {
            checkAgain(suspects.keySet());
            throw e;
        }
        suspects.forEach((name, own) -> {
            if (forget(name, own)) {
                report(name);
            }
        });
    }

    /** An earlier put with an unknown outcome may have registered the same process. */
    private Entry register(String name, long processId, Condition condition) {
        try {
            return registry.put(name, nodeId, processId, condition, lease.incarnation());
        } catch (Conflict e) {
            return e.current().filter(entry -> entry.belongsTo(nodeId, processId))
                    .orElseThrow(() -> e);
        }
    }

    /** A backup may have the name with an earlier process of this node. */
    private void registerAgain(String name, long processId) {
        try {
            register(name, processId, Condition.ifAbsent());
        } catch (Conflict e) {
            Entry own = e.current().filter(entry -> entry.nodeId() == nodeId)
                    .filter(entry -> entry.revision() == lease.readRevision()).orElseThrow(() -> e);
            register(name, processId, Condition.ifRevision(own.revision()));
        }
    }

    private void removeOwn(String name, long processId) {
        try {
            registry.removeIfHeld(name, nodeId, processId, lease.incarnation());
        } catch (NotFound _) {
            // It is gone already.
        } catch (Conflict e) {
            // After a put with an unknown outcome, another process of this node may have it.
            e.current().filter(entry -> entry.nodeId() == nodeId && entry.processId() != processId)
                    .ifPresent(entry -> removeOwn(name, entry.processId()));
        }
    }

    private synchronized Kept beginChange(String name) {
        try {
            while (!changing.add(name)) {
                wait();
            }
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
            var error = new Unavailable("interrupted", "the call was interrupted");
            error.initCause(e);
            throw error;
        }
        return kept.get(name);
    }

    private synchronized void endChange(String name, Kept state) {
        kept.compute(name, (_, _) -> state);
        changing.remove(name);
        notifyAll();
    }

    private synchronized List<String> outdated() {
        long current = generation.getAsLong();
        return kept.keySet().stream().filter(name -> kept.get(name).generation() != current)
                .toList();
    }

    private synchronized Map<String, Kept> takeUnchecked() {
        var due = new HashMap<String, Kept>();
        for (String name : unchecked) {
            if (kept.containsKey(name) && !changing.contains(name)) {
                due.put(name, kept.get(name));
            }
        }
        unchecked.retainAll(changing);
        return due;
    }

    private synchronized void checkAgain(Set<String> names) {
        unchecked.addAll(names);
    }

    private synchronized boolean forget(String name, Kept own) {
        boolean isSteady = kept.get(name) == own && !changing.contains(name);
        if (isSteady && own.generation() == generation.getAsLong()) {
            kept.remove(name);
            return true;
        }
        unchecked.add(name);
        return false;
    }

    private void report(String name) {
        try {
            onLost.accept(name);
        } catch (RuntimeException e) {
            Log.warn("onLost has failed for " + name + ": " + e);
        }
    }
}
