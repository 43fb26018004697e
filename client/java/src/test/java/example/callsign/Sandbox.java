package example.callsign;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.FutureTask;

/** Real replicas, which end with this object or with the JVM. */
final class Sandbox implements AutoCloseable {
    static final Duration WAIT = Duration.ofSeconds(30);

    final Map<String, String> variables = new HashMap<>();
    final List<String> endpoints;
    private final Process process;

    Sandbox(String... options) throws IOException {
        var words = new ArrayList<>(List.of("sandbox", "start", "--json", "--until-eof"));
        words.addAll(List.of(options));
        process = command(words).start();
        Json found = parse(process.inputReader().readLine());
        endpoints = found.list("endpoints", String.class);
        variables.put("CALLSIGN_SANDBOX", found.text("dir"));
        variables.put("CALLSIGN_ENDPOINTS", String.join(",", endpoints));
        variables.put("CALLSIGN_CA", found.text("ca"));
        variables.put("CALLSIGN_TOKEN_FILE", found.text("token_file"));
    }

    static Client.Builder builderWith(Map<String, String> variables) {
        Client.Builder builder = Client.builder().timeout(WAIT);
        builder.variables = new Variables(variables);
        return builder;
    }

    static void eventually(String what, Callable<Boolean> condition) throws Exception {
        long untilMs = Clock.nowMs() + WAIT.toMillis();
        while (!condition.call()) {
            assertTrue(Clock.nowMs() < untilMs, what);
            Thread.sleep(20);
        }
    }

    /** Cancelling the result interrupts the task. */
    static <T> FutureTask<T> start(Callable<T> task) {
        var future = new FutureTask<>(task);
        Thread.ofPlatform().daemon().start(future);
        return future;
    }

    Client.Builder builder() {
        return builderWith(variables);
    }

    /** Runs the command `callsign`, which must succeed, and returns its output. */
    String run(String... words) throws IOException, InterruptedException {
        Process command = command(List.of(words)).start();
        String output = new String(command.getInputStream().readAllBytes(), StandardCharsets.UTF_8);
        assertEquals(0, command.waitFor(), String.join(" ", words));
        return output;
    }

    /** Returns the record of the last holder of a singleton. */
    Json lastHolder(String name) throws IOException, InterruptedException {
        return parse(run("history", name, "--json")).list("holders", Json.class).getLast();
    }

    Json singleton(String name) throws IOException, InterruptedException {
        return parse(run("ps", name, "--json"));
    }

    ProcessBuilder prepare(List<String> words) {
        var builder = new ProcessBuilder(words).redirectError(ProcessBuilder.Redirect.INHERIT);
        builder.environment().keySet().removeIf(name -> name.startsWith("CALLSIGN_"));
        builder.environment().putAll(variables);
        return builder;
    }

    @Override
    public void close() throws IOException {
        process.getOutputStream().close();
        assertEquals(0, process.onExit().join().exitValue());
    }

    private static Json parse(String text) {
        return Json.parse(text.getBytes(StandardCharsets.UTF_8));
    }

    private ProcessBuilder command(List<String> words) {
        var all = new ArrayList<>(words);
        all.addFirst(System.getenv("CALLSIGN_BIN"));
        return prepare(all);
    }
}
