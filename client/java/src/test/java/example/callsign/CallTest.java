package example.callsign;

import static example.callsign.Sandbox.eventually;
import static example.callsign.Sandbox.start;
import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.File;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.function.Consumer;
import java.util.stream.IntStream;
import org.junit.jupiter.api.AutoClose;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;

class CallTest {
    @AutoClose
    private static Sandbox sandbox;

    @AutoClose
    private final Client client = sandbox.builder().build();

    @BeforeAll
    static void startReplicas() throws Exception {
        sandbox = new Sandbox("--secure");
    }

    @Test
    void namesKeepTheirCharactersAndUnsignedIds() {
        String name = "a b+/../%2F&\"\u00fc\ud83d\ude00";
        Entry entry = client.put(name, -1, Long.MIN_VALUE);
        assertEquals(new Entry(name, -1, Long.MIN_VALUE, entry.revision(), ""), entry);
        assertEquals(entry, client.get(name));
        assertEquals(List.of(entry), client.list("a b+"));
        assertEquals(entry, client.remove(name));
        assertThrows(NotFound.class, () -> client.get(name));
        assertThrows(NotFound.class, () -> client.remove(name));
    }

    @Test
    void aBurstOnANewClientOpensFewConnections() throws Exception {
        var descriptors = new File("/proc/self/fd");
        int before = descriptors.list().length;
        var calls = IntStream.range(0, 200)
                .mapToObj(number -> start(() -> client.put("burst/" + number, 1, 1))).toList();
        for (var call : calls) {
            call.get();
        }
        assertTrue(descriptors.list().length - before < calls.size());
    }

    @Test
    void invalidNamesAreRefused() {
        client.put("half?", 1, 1);
        for (String name : List.of("", "half\ud83d", "nul\0", "x".repeat(1025))) {
            assertThrows(Refused.class, () -> client.get(name));
            assertThrows(Refused.class, () -> client.put(name, 1, 1));
            assertThrows(Refused.class, () -> client.remove(name));
            assertThrows(Refused.class, () -> client.getValue(name));
        }
    }

    @Test
    void conditionsAreEnforced() {
        Entry first = client.put("shard", 1, 1, Condition.ifAbsent());
        var taken = assertThrows(Conflict.class,
                () -> client.put("shard", 2, 2, Condition.ifAbsent()));
        assertEquals("name_taken", taken.code());
        assertEquals(first, taken.current().orElseThrow());
        Condition unchanged = Condition.ifRevision(first.revision());
        Entry second = client.put("shard", 2, 2, unchanged);
        assertThrows(Conflict.class, () -> client.remove("shard", unchanged));
        assertThrows(Refused.class, () -> client.remove("shard", Condition.ifAbsent()));
        assertEquals(second, client.get("shard"));
    }

    @Test
    void valuesKeepTheirBytes() {
        byte[] bytes = {0, -1, 10};
        long revision = client.setValue("a//b", bytes, Condition.ifAbsent());
        assertEquals(new Value("a//b", bytes, revision), client.getValue("a//b"));
        assertThrows(Conflict.class, () -> client.setValue("a//b", bytes, Condition.ifAbsent()));
        assertThrows(Refused.class, () -> client.setValue("a//b", new byte[32_769]));
        client.setValue("a//b", new byte[0], Condition.ifRevision(revision));
        assertArrayEquals(new byte[0], client.getValue("a//b").bytes());
        client.removeValue("a//b");
        assertThrows(NotFound.class, () -> client.getValue("a//b"));
    }

    @Test
    void environmentsAreSeparate() {
        try (var other = sandbox.builder().envId(7).build()) {
            Entry entry = other.put("separate", 1, 1);
            assertEquals(entry, other.get("separate"));
            assertThrows(NotFound.class, () -> client.get("separate"));
        }
    }

    @Test
    void aListHasAllPagesOfConcurrentWriters() throws Exception {
        List<String> names = IntStream.range(1000, 3400).mapToObj(at -> "many/" + at).toList();
        var writers = IntStream.range(0, 16).mapToObj(writer -> start(() -> {
            for (int at = writer; at < names.size(); at += 16) {
                client.put(names.get(at), 1, at, Condition.ifAbsent());
            }
            return null;
        })).toList();
        for (var writer : writers) {
            writer.get();
        }
        assertEquals(names, client.list("many/").stream().map(Entry::name).toList());
    }

    @Test
    void callsLeaveAFrozenReplica() throws Exception {
        try (var frozen = listen()) {
            String[] endpoints = {"127.0.0.1:" + frozen.getLocalPort(), sandbox.endpoints.get(0)};
            try (var hasty = sandbox.builder().endpoints(endpoints)
                    .timeout(Duration.ofMillis(400)).build()) {
                eventually("even a short call succeeds", () -> {
                    try {
                        return hasty.list("none/").isEmpty();
                    } catch (Unavailable _) {
                        return false;
                    }
                });
            }
        }
    }

    @Test
    void anInterruptedWriteIsUnknownAndAReadIsUnavailable() throws Exception {
        assertInstanceOf(OutcomeUnknown.class, interrupt(silent -> silent.put("a", 1, 1)));
        assertInstanceOf(Unavailable.class, interrupt(silent -> silent.get("a")));
    }

    @Test
    void aWriteWithoutAHandshakeHasNoEffect() throws Exception {
        try (var frozen = listen(); var hasty = sandbox.builder().timeout(Duration.ofMillis(300))
                .endpoints("https://127.0.0.1:" + frozen.getLocalPort()).build()) {
            assertThrows(Unavailable.class, () -> hasty.put("a", 1, 1));
        }
    }

    @Test
    void anInterruptedThreadSendsNothing() {
        Thread.currentThread().interrupt();
        assertThrows(Unavailable.class, () -> client.put("unsent", 1, 1));
        assertTrue(Thread.interrupted());
        assertThrows(NotFound.class, () -> client.get("unsent"));
    }

    @Test
    void aClosedClientRefusesCalls() {
        client.close();
        assertEquals("closed", assertThrows(Unavailable.class, () -> client.get("a")).code());
        assertThrows(InterruptedException.class, () -> client.lead("a", _ -> null));
    }

    private static ServerSocket listen() throws Exception {
        return new ServerSocket(0, 50, InetAddress.ofLiteral("127.0.0.1"));
    }

    /** Returns the error of a call that a server has received, if its thread stays interrupted. */
    private static CallsignException interrupt(Consumer<Client> call) throws Exception {
        var error = new CompletableFuture<CallsignException>();
        try (var server = listen(); var silent = sandbox.builder()
                .endpoints("http://127.0.0.1:" + server.getLocalPort()).build()) {
            Thread caller = Thread.ofVirtual().start(() -> {
                var thrown = assertThrows(CallsignException.class, () -> call.accept(silent));
                error.complete(Thread.interrupted() ? thrown : null);
            });
            try (Socket connection = server.accept()) {
                // A put is sent when its body is.
                var input = connection.getInputStream();
                boolean hasBody = input.read() == 'P';
                while (hasBody) {
                    int next = input.read();
                    hasBody = next != '}' && next != -1;
                }
                caller.interrupt();
                return error.get();
            }
        }
    }
}
