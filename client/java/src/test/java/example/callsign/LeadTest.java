package example.callsign;

import static example.callsign.Sandbox.eventually;
import static example.callsign.Sandbox.start;
import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ForkJoinPool;
import java.util.concurrent.Future;
import java.util.concurrent.atomic.AtomicBoolean;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.AutoClose;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;

class LeadTest {
    private static final LeadOptions SHORT = LeadOptions.DEFAULT.withTtl(Duration.ofSeconds(3));

    @AutoClose
    private Sandbox sandbox;
    private Client client;
    private final CompletableFuture<Leadership> elected = new CompletableFuture<>();

    @BeforeEach
    void startReplica() throws Exception {
        sandbox = new Sandbox("--replicas", "1");
        client = sandbox.builder().build();
    }

    @AfterEach
    void closeClient() {
        client.close();
    }

    @Test
    void workThatReturnsHasSucceeded() throws Exception {
        var options = LeadOptions.DEFAULT.withRole(LeadOptions.Role.JOB).withAddress("here:1");
        Leadership former = client.lead("a", options, leader -> {
            Entry entry = client.getWithAddress("a");
            assertEquals(leader.token(), entry.revision());
            assertEquals("here:1", entry.address());
            assertTrue(leader.timeLeft().isPositive() && leader.cause().isEmpty());
            leader.setValue("done", new byte[] {1});
            leader.setValue("gone", new byte[0]);
            leader.removeValue("gone");
            return leader;
        });
        assertThrows(NotFound.class, () -> client.get("a"));
        assertEquals("succeeded", sandbox.lastHolder("a").text("outcome"));
        assertEquals("job", sandbox.singleton("a").text("kind"));
        assertFalse(former.isLeading());
        var late = assertThrows(LeadershipLost.class, () -> former.setValue("done", new byte[0]));
        assertEquals(Cause.RELEASED, late.cause());
        assertArrayEquals(new byte[] {1}, client.getValue("done").bytes());
        assertThrows(NotFound.class, () -> client.getValue("gone"));
    }

    @Test
    void aFormerLeaderCannotUseItsTokenInARebuiltCluster() throws Exception {
        Leadership former = client.lead("a", leader -> leader);
        sandbox.run("sandbox", "wipe", "1");
        try (Client successor = sandbox.builder().build()) {
            successor.lead("a", leader -> {
                assertEquals(former.token(), leader.token());
                return assertThrows(LeadershipLost.class, () -> former.setValue("b", new byte[0]));
            });
        }
    }

    @Test
    void aCheckpointIsNotRetriedAfterTheEndOfItsLock() throws Exception {
        Future<Long> late = client.lead("a", leader -> {
            sandbox.run("sandbox", "kill", "1");
            var caller = new CompletableFuture<Thread>();
            Future<Long> call = start(() -> {
                caller.complete(Thread.currentThread());
                return leader.setValue("late", new byte[0]);
            });
            eventually("it retries", () -> caller.get().getState() == Thread.State.TIMED_WAITING);
            return call;
        });
        Throwable error = assertThrows(ExecutionException.class, late::get).getCause();
        assertInstanceOf(LeadershipLost.class, error);
    }

    @Test
    void anExceptionIsPassedOnAndOnlyItsTypeIsReported() throws Exception {
        var thrown = new IOException("secret");
        assertSame(thrown, assertThrows(IOException.class, () -> client.lead("a", _ -> {
            throw thrown;
        })));
        assertEquals("failed", sandbox.lastHolder("a").text("outcome"));
        assertEquals("java.io.IOException", sandbox.lastHolder("a").text("reason"));
    }

    @Test
    void invalidArgumentsEndTheWait() {
        assertThrows(Refused.class, () -> client.lead("", _ -> null));
        var options = SHORT.withAddress("x".repeat(256));
        assertThrows(Refused.class, () -> client.lead("a", options, _ -> null));
        assertThrows(IllegalArgumentException.class, () -> SHORT.withTtl(Duration.ofMillis(999)));
    }

    @Test
    void aMovedLeaderSavesItsCheckpointBeforeTheSuccessorBegins() throws Exception {
        Future<?> first = start(() -> client.lead("a", leader -> {
            assertThrows(InterruptedException.class, () -> sleep(leader));
            assertFalse(leader.isLeading());
            return leader.setValue("position", new byte[] {7});
        }));
        elected.get();
        Future<Value> second = start(() -> client.lead("a", _ -> client.getValue("position")));
        eventually("it waits", () -> sandbox.singleton("a").number("standby_count") == 1);
        sandbox.run("move", "a");
        assertEquals(Cause.REMOVED, failureOf(first, LeadershipLost.class).cause());
        assertArrayEquals(new byte[] {7}, second.get().bytes());
    }

    @Test
    void anInterruptedCallerWaitsForItsWorkAndReleases() throws Exception {
        Thread caller = Thread.currentThread();
        var hasEnded = new AtomicBoolean();
        assertThrows(InterruptedException.class, () -> client.lead("a", leader -> {
            caller.interrupt();
            assertThrows(InterruptedException.class, () -> sleep(leader));
            assertEquals(leader.token(), client.get("a").revision());
            return hasEnded.getAndSet(true);
        }));
        assertTrue(hasEnded.get());
        assertEquals("stopped", sandbox.lastHolder("a").text("outcome"));
    }

    @Test
    void closingStopsTheLeaderAndTheWaiter() throws Exception {
        Future<?> leader = start(() -> client.lead("a", this::sleep));
        elected.get();
        Future<?> waiter = start(() -> client.lead("a", this::sleep));
        eventually("it waits", () -> sandbox.singleton("a").number("standby_count") == 1);
        client.close();
        assertEquals("free", sandbox.singleton("a").text("state"));
        failureOf(leader, InterruptedException.class);
        failureOf(waiter, InterruptedException.class);
    }

    @Test
    void aFrozenClusterStopsTheLeaderAndNotTheWaiter() throws Exception {
        Future<?> leader = start(() -> client.lead("a", SHORT, this::sleep));
        long token = elected.get().token();
        Future<Long> waiter = start(() -> client.lead("a", SHORT, Leadership::token));
        sandbox.run("sandbox", "pause", "1");
        assertEquals(Cause.NO_PROOF, failureOf(leader, LeadershipLost.class).cause());
        sandbox.run("sandbox", "heal");
        assertTrue(waiter.get() > token);
    }

    @Test
    void busyVirtualThreadsAndABusyCommonPoolCostNoLock() throws Exception {
        var isDone = new AtomicBoolean();
        Runnable occupy = () -> {
            while (!isDone.get()) {
                Thread.onSpinWait();
            }
        };
        try {
            client.lead("a", SHORT, leader -> {
                for (int count = 0; count < Runtime.getRuntime().availableProcessors(); count++) {
                    Thread.ofVirtual().start(occupy);
                    ForkJoinPool.commonPool().execute(occupy);
                }
                sandbox.run("node", "up", "7", "--ttl", "4s");
                client.put("clock", 7, 7);
                eventually("a longer lease expires", () -> client.list("clock").isEmpty());
                assertTrue(leader.isLeading());
                return null;
            });
        } finally {
            isDone.set(true);
        }
    }

    private Void sleep(Leadership leader) throws InterruptedException {
        elected.complete(leader);
        Thread.sleep(Sandbox.WAIT);
        return null;
    }

    private static <T> T failureOf(Future<?> call, Class<T> type) {
        return assertInstanceOf(type, assertThrows(ExecutionException.class, call::get).getCause());
    }
}
