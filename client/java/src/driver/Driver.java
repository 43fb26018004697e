import static java.nio.charset.StandardCharsets.UTF_8;

import example.callsign.CallsignException;
import example.callsign.Cause;
import example.callsign.Client;
import example.callsign.Condition;
import example.callsign.Entry;
import example.callsign.Event;
import example.callsign.LeadOptions;
import example.callsign.Leadership;
import example.callsign.LeadershipLost;
import example.callsign.NotFound;
import example.callsign.Refused;
import example.callsign.Session;
import example.callsign.SessionOptions;
import example.callsign.Unavailable;
import example.callsign.Value;
import java.io.BufferedReader;
import java.io.FileDescriptor;
import java.io.FileInputStream;
import java.io.FileOutputStream;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.lang.invoke.MethodHandleProxies;
import java.lang.invoke.MethodHandles;
import java.lang.invoke.MethodType;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Supplier;

/** The client for tests/conformance, whose conftest.py describes it. It uses the public API. */
final class Driver {
    private static final PrintStream OUT =
            new PrintStream(new FileOutputStream(FileDescriptor.out), false, UTF_8);
    private static final long WRITE_TIMEOUT_MS = 300_000; // so that each line's limit ends its call

    private final Client client;
    private final Map<String, Leadership> held = new ConcurrentHashMap<>();

    private Driver(Client client) {
        this.client = client;
    }

    public static void main(String[] args) throws Exception {
        System.setProperty("java.util.logging.SimpleFormatter.format", "%4$s %5$s%n");
        String timeoutMs = System.getenv().getOrDefault("DRIVER_TIMEOUT_MS", "5000");
        Duration timeout = args[0].equals("writes") ? Duration.ofMillis(WRITE_TIMEOUT_MS)
                : millis(timeoutMs);
        try (var client = Client.builder().timeout(timeout).build()) {
            new Driver(client).run(arguments(args));
        } catch (CallsignException e) {
            say(describe(e));
        } catch (IllegalArgumentException e) {
            say("refused " + e.getMessage());
        }
    }

    /** With LC_ALL=C, Java loses the other characters of its arguments. */
    private static String[] arguments(String[] decoded) throws IOException {
        if (!String.join("", decoded).contains("\uFFFD")) {
            return decoded;
        }
        try (var file = new FileInputStream("/proc/self/cmdline")) {
            var all = List.of(new String(file.readAllBytes(), UTF_8).split("\0", -1));
            int end = all.size() - 1;
            return all.subList(end - decoded.length, end).toArray(String[]::new);
        }
    }

    private void run(String[] args) throws Exception {
        switch (args[0]) {
            case "put" -> say("ok " + describe(args.length > 4
                    ? client.put(args[1], id(args[2]), id(args[3]), Condition.ifAbsent())
                    : client.put(args[1], id(args[2]), id(args[3]))));
            case "get" -> say("ok " + describe(client.get(args[1])));
            case "remove" -> say(resultOf(() -> client.remove(args[1])));
            case "list" -> say("ok " + client.list(args[1]).size());
            case "watch" -> watch(args[1]);
            case "session" -> session(millis(args[1]), args[2], args[3]);
            case "writes" -> writes();
            case "elect" -> elect(args[1], LeadOptions.DEFAULT.withTtl(millis(args[2])));
            case "lead" -> lead(LeadOptions.DEFAULT.withTtl(millis(args[1])));
            case "locks" -> locks(LeadOptions.DEFAULT.withTtl(millis(args[1])));
            default -> throw new IllegalStateException("unknown command " + args[0]);
        }
    }

    private void watch(String prefix) {
        for (Event event : client.watch(prefix)) {
            say(switch (event) {
                case Event.Put(Entry entry) -> "put " + entry.name() + " " + describe(entry);
                case Event.Remove(Entry old, long at) -> "remove " + old.name() + " " + at;
                case Event.Synced _ -> "synced";
            });
        }
    }

    private void session(Duration ttl, String address, String zone) throws Exception {
        onSignal("USR1", Thread.currentThread()::interrupt);
        var options = new SessionOptions(ttl, address, Map.of("zone", zone),
                name -> say("lost " + name));
        try (Session session = client.session(options)) {
            say("node " + session.nodeId());
            for (String[] words : input()) {
                String result = resultOf(() -> change(session, words));
                say(Thread.interrupted() ? "cancelled" : result);
            }
        }
    }

    private static Object change(Session session, String[] words) {
        if (words[0].equals("remove")) {
            session.remove(words[1]);
            return null;
        }
        return words.length > 3 ? session.put(words[1], id(words[2]), Condition.ifAbsent())
                : session.put(words[1], id(words[2]));
    }

    private void writes() throws InterruptedException {
        say("ready");
        for (String[] words : input()) {
            Thread call = Thread.ofPlatform().start(() -> say(resultOf(() -> switch (words[0]) {
                case "put" -> client.put(words[1], 1, id(words[2]));
                case "set" -> client.setValue(words[1], words[2].getBytes(UTF_8));
                default -> client.remove(words[1]);
            })));
            call.join(millis(words[words.length - 1]));
            call.interrupt();
            call.join();
        }
    }

    private void elect(String name, LeadOptions options) {
        // The JVM would exit with the status 143.
        onSignal("TERM", Thread.currentThread()::interrupt);
        while (true) {
            try {
                client.lead(name, options, Driver::work);
            } catch (LeadershipLost _) {
                // It competes again.
            } catch (InterruptedException _) {
                return;
            }
        }
    }

    private static Void work(Leadership leader) throws InterruptedException {
        for (long now = System.nanoTime(); leader.isLeading(); now = System.nanoTime()) {
            say("work " + leader.token() + " " + now);
            Thread.sleep(20);
        }
        return null;
    }

    private void lead(LeadOptions options) {
        say("ready");
        for (String[] words : input()) {
            hold(words[1], options, CompletableFuture.completedFuture(null));
        }
    }

    /** The work ends when it is told to stop, and `finish` is complete. */
    private void hold(String name, LeadOptions options, CompletableFuture<?> finish) {
        try {
            client.lead(name, options, leader -> {
                held.put(name, leader);
                say("held " + name + " " + leader.token() + " " + System.nanoTime());
                try {
                    Thread.sleep(Long.MAX_VALUE);
                } catch (InterruptedException _) {
                    Cause cause = leader.cause().orElseThrow();
                    if (cause != Cause.CLOSED) {
                        say("lost " + name + " " + System.nanoTime() + " "
                                + cause.name().toLowerCase(Locale.ROOT));
                    }
                }
                return finish.join();
            });
        } catch (LeadershipLost | InterruptedException _) {
            // The work or the line of input has reported it.
        } catch (CallsignException e) {
            say("failed " + name + " " + e.getMessage());
        }
    }

    private record Holder(Thread thread, CompletableFuture<?> finish) {
        void end(String report) {
            finish.complete(null);
            thread.interrupt();
            try {
                thread.join();
            } catch (InterruptedException e) {
                throw new IllegalStateException(e);
            }
            say(report);
        }
    }

    private void locks(LeadOptions options) {
        var holders = new HashMap<String, Holder>();
        say("ready");
        for (String[] words : input()) {
            String name = words[1];
            switch (words[0]) {
                case "lock" -> {
                    var finish = new CompletableFuture<Void>();
                    holders.put(name, new Holder(start(() -> hold(name, options, finish)), finish));
                }
                case "save" -> start(() -> save(name, words[2]));
                case "load" -> load(name);
                default -> {
                    Holder holder = holders.remove(name);
                    String result = words[0].equals("cancel") ? "cancelled " : "released ";
                    start(() -> holder.end(result + name));
                }
            }
        }
        holders.values().forEach(holder -> holder.finish().complete(null));
    }

    private void save(String name, String text) {
        try {
            held.get(name).setValue(name, text.getBytes(UTF_8));
            say("saved " + name);
        } catch (CallsignException e) {
            say("unsaved " + name + " " + e.getMessage());
        }
    }

    private void load(String key) {
        try {
            Value value = client.getValue(key);
            say("loaded " + key + " " + value.revision() + " " + new String(value.bytes(), UTF_8));
        } catch (CallsignException e) {
            say("unloaded " + key + " " + e.getMessage());
        }
    }

    /** By reflection, because no option silences the compiler's warning about sun.misc. */
    private static void onSignal(String name, Runnable action) {
        try {
            Class<?> signal = Class.forName("sun.misc.Signal");
            Class<?> handler = Class.forName("sun.misc.SignalHandler");
            var run = MethodHandles.publicLookup()
                    .findVirtual(Runnable.class, "run", MethodType.methodType(void.class));
            Object proxy = MethodHandleProxies.asInterfaceInstance(handler,
                    MethodHandles.dropArguments(run.bindTo(action), 0, signal));
            signal.getMethod("handle", signal, handler)
                    .invoke(null, signal.getConstructor(String.class).newInstance(name), proxy);
        } catch (ReflectiveOperationException e) {
            throw new IllegalStateException(e);
        }
    }

    private static Iterable<String[]> input() {
        var reader = new BufferedReader(new InputStreamReader(System.in, UTF_8));
        return reader.lines().map(line -> line.split(" "))::iterator;
    }

    private static Thread start(Runnable task) {
        return Thread.ofPlatform().start(task);
    }

    private static String resultOf(Supplier<?> call) {
        try {
            call.get();
            return "ok";
        } catch (CallsignException e) {
            return describe(e);
        }
    }

    private static String describe(CallsignException error) {
        if (error instanceof NotFound) {
            return "not_found";
        }
        if (error instanceof Refused) {
            return "refused " + error.code();
        }
        System.err.println(error.getMessage());
        return error instanceof Unavailable ? "unavailable" : "unknown";
    }

    private static String describe(Entry entry) {
        return Long.toUnsignedString(entry.nodeId()) + " "
                + Long.toUnsignedString(entry.processId()) + " " + entry.revision();
    }

    private static long id(String text) {
        return Long.parseUnsignedLong(text);
    }

    private static Duration millis(String text) {
        return Duration.ofMillis(Long.parseLong(text));
    }

    /** Writes a line in one piece, so that a signal cannot split it. */
    private static void say(String line) {
        OUT.writeBytes((line + "\n").getBytes(UTF_8));
    }
}
