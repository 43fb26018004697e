package example.callsign;

import static example.callsign.Sandbox.WAIT;
import static example.callsign.Sandbox.eventually;
import static example.callsign.Sandbox.start;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentLinkedQueue;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.AutoClose;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

class SessionAndWatchTest {
    @AutoClose
    private Sandbox sandbox;
    private Client client;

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
    void aWatchReportsEachNameOfAClosedSession() throws Exception {
        Session session = client.session(SessionOptions.DEFAULT.withAddress("here:1"));
        Entry first = session.put("w/a", 1);
        Watch watch = client.watch("w/");
        assertEquals(Map.of("w/a", first), watch.entries());
        Entry second = session.put("w/b", 2);
        assertEquals("here:1", client.listWithAddresses("w/").getLast().address());

        Thread.currentThread().interrupt();
        session.close();
        assertTrue(Thread.interrupted());
        assertThrows(Unavailable.class, () -> session.put("w/c", 3));
        assertEquals(new Event.Put(first), watch.poll(WAIT).orElseThrow());
        assertInstanceOf(Event.Synced.class, watch.poll(WAIT).orElseThrow());
        assertEquals(new Event.Put(second), watch.poll(WAIT).orElseThrow());
        for (Entry entry : List.of(first, second)) {
            assertEquals(entry, ((Event.Remove) watch.poll(WAIT).orElseThrow()).entry());
        }
        assertEquals(Map.of(), watch.entries());
    }

    @Test
    void aPutReplacesALostLease() throws Exception {
        Session session = client.session(SessionOptions.DEFAULT.withTtl(Duration.ofMinutes(10)));
        Entry former = session.put("a", 1);
        sandbox.run("node", "down", "--force", Long.toString(session.nodeId()));
        assertEquals(session.nodeId(), session.put("b", 2).nodeId());
        eventually("the other name returns", () -> client.list("").size() == 2);
        assertTrue(client.get("a").revision() > former.revision());
    }

    @Test
    void namesReturnAfterARestore(@TempDir Path folder) throws Exception {
        var lost = new ConcurrentLinkedQueue<String>();
        Session session = client.session(
                SessionOptions.DEFAULT.withTtl(Duration.ofSeconds(3)).withOnLost(lost::add));
        session.put("changed", 1);
        String backup = folder.resolve("backup").toString();
        sandbox.run("snapshot", "save", backup);
        session.put("changed", 2);
        session.put("new", 3);
        sandbox.run("snapshot", "restore", "--replace", backup);
        eventually("both return", () -> client.list("").stream().map(Entry::processId).toList()
                .equals(List.of(2L, 3L)));
        assertEquals(List.of(), List.copyOf(lost));
    }

    @Test
    void anOutageIsNoEmptyCopy() throws Exception {
        Entry entry = client.put("a", 1, 1);
        Watch early = client.watch("");
        assertEquals(Map.of("a", entry), early.entries());
        sandbox.run("sandbox", "pause", "1");
        try (var hasty = sandbox.builder().timeout(Duration.ofMillis(200)).build()) {
            assertThrows(Unavailable.class, hasty.watch("")::entries);
        }
        eventually("the watch notices", () -> !early.isConnected());
        assertEquals(Map.of("a", entry), early.entries());
        sandbox.run("sandbox", "heal");
        client.remove("a");
        eventually("it resumes", () -> early.entries().isEmpty() && early.isConnected());
    }

    @Test
    void closingEndsAnIterationAndARefusalThrows() throws Exception {
        Watch watch = client.watch("");
        assertInstanceOf(Event.Synced.class, watch.iterator().next());
        var waiting = start(() -> watch.iterator().hasNext());
        watch.close();
        assertFalse(waiting.get());
        assertThrows(Refused.class, client.watch("x".repeat(1025)).iterator()::hasNext);
    }

    @Test
    void aLongBacklogKeepsTheLastEventOfEachName() {
        var backlog = new Backlog();
        var known = new Entry("known", 1, 1, 1, "");
        backlog.add(List.of(new Event.Put(known)), 1);
        backlog.take();
        var kept = new Event.Put(new Entry("kept", 1, 2, 2, ""));
        var step = new ArrayList<Event>(List.of(new Event.Remove(known, 2), kept));
        for (int count = 0; count < 60_000; count++) {
            var brief = new Entry("brief" + count, 1, 1, 2, "");
            step.addAll(List.of(new Event.Put(brief), new Event.Remove(brief, 2)));
        }
        backlog.add(step, 2);
        assertEquals(List.of(new Event.Remove(known, 2), kept, new Event.Synced(2)),
                List.of(backlog.take(), backlog.take(), backlog.take()));
        assertTrue(backlog.isEmpty());
    }
}
