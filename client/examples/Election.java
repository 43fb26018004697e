// An election over HTTP, without dependencies, for Java 25 or later: java Election.java [NAME]
//
// The numbered steps are those of docs/election-over-http.md. It reads these variables:
//
//   CALLSIGN_ENDPOINTS    the addresses or URLs of all replicas, separated by commas
//   CALLSIGN_TOKEN_FILE   a file with an access token
//   CALLSIGN_CA           a PEM file with the certificates of a private CA
//   CALLSIGN_HOLDER_HOST  the name of the machine, if this program runs in a container
//
// Both files may be replaced while it runs. Java needs the name server even while a connection is
// open: if that fails, the work stops. "Host names" on that page says how to avoid this.

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.InetAddress;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpClient.Version;
import java.net.http.HttpRequest;
import java.net.http.HttpRequest.BodyPublishers;
import java.net.http.HttpResponse.BodyHandlers;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.security.KeyStore;
import java.security.SecureRandom;
import java.security.cert.CertificateFactory;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.regex.Pattern;
import java.util.stream.Stream;
import javax.net.ssl.SSLContext;
import javax.net.ssl.TrustManagerFactory;

public final class Election {
    private static final long ENV_ID = 1;
    private static final long TTL_MS = 10_000;
    private static final long WAIT_S = 2; // for the lock, in one request
    private static final long RETRY_MS = 250;
    private static final long RESTORE_JUMP = 500_000_000; // revisions
    private static final boolean IS_LINUX = System.getProperty("os.name").equals("Linux");
    private static final SecureRandom RANDOM = new SecureRandom();

    private final String name;
    private final Cluster cluster;
    private final String host = hostName();
    private final RebuildGuard rebuildGuard = new RebuildGuard();
    private final CompletableFuture<Void> stopped = new CompletableFuture<>();
    private volatile boolean isStopping;

    private Election(String name, Cluster cluster) throws IOException {
        this.name = name;
        this.cluster = cluster;
    }

    public static void main(String[] args) throws Exception {
        var election = new Election(args.length > 0 ? args[0] : "scheduler", new Cluster());
        Runtime.getRuntime().addShutdownHook(new Thread(election::stop));
        election.run();
    }

    /**
     * Your work goes here. A step must end within a quarter of the TTL. Send the fencing token with
     * every change to a database, which must refuse lower ones.
     */
    private void doOneStep(long token) throws InterruptedException {
        System.out.println("work " + name + " " + token); // for `callsign sandbox drill`
        Thread.sleep(200);
    }

    private void run() throws InterruptedException {
        try {
            while (!isStopping) {
                new Attempt().run();
            }
        } finally {
            stopped.complete(null);
        }
    }

    /** Waits up to one TTL for the last step of the work, and for the release of the lock. */
    private void stop() {
        isStopping = true;
        stopped.completeOnTimeout(null, TTL_MS, TimeUnit.MILLISECONDS).join();
    }

    /** One attempt to win and hold the name, with its own lease. */
    private final class Attempt {
        private final long nodeId = randomId();
        private final String nodePath = "/api/nodes/" + nodeId;

        // The thread for heartbeats shares these. Only synchronized methods change them.
        private volatile long ttlMs = TTL_MS;
        private volatile long token; // 0 until the name is won
        private long renewedMs = nowMs(); // when the last successful renewal was sent
        private long deadlineMs = renewedMs + TTL_MS;
        private boolean isDismissed; // the name was moved, paused or removed

        private Map<String, String> outcome = outcome("stopped", "", 0); // if no work begins

        void run() throws InterruptedException {
            var heartbeats = new Thread(this::keepRenewing, "heartbeats");
            try {
                takeLease();
                renew(); // reveals a rebuilt cluster before any work begins
                heartbeats.start();
                if (acquire()) {
                    work();
                }
            } finally {
                heartbeats.interrupt();
                release();
            }
        }

        /** Once false, it stays false. */
        private synchronized boolean isActive() {
            return !isStopping && !isDismissed && !hasLapsed();
        }

        /** Leaves time for the last step of the work. */
        private synchronized boolean hasLapsed() {
            return deadlineMs - nowMs() <= ttlMs / 4;
        }

        private synchronized void giveUp() {
            deadlineMs = nowMs();
        }

        // Step 1
        private void takeLease() throws InterruptedException {
            String body = """
                {"ttl_ms": %s,
                 "attributes": {"callsign.lead": "1", "callsign.host": %s, "callsign.pid": "%s"}}
                """.formatted(TTL_MS, quote(host), ProcessHandle.current().pid());
            while (isActive()) {
                Reply reply = cluster.send("PUT", nodePath, body, 0, Map.of());
                if (reply.kind() == Kind.OK) {
                    return;
                }
            }
        }

        // Step 2
        private void keepRenewing() {
            try {
                while (isActive()) {
                    Thread.sleep(ttlMs / 6);
                    renew();
                }
            } catch (InterruptedException e) {
                // The attempt has ended.
            }
        }

        private void renew() throws InterruptedException {
            while (isActive()) {
                long sentMs = nowMs();
                boolean hadWon = token != 0;
                Reply reply = cluster.send("POST", nodePath + "/heartbeat", "", 0, Map.of());
                if (reply.kind() != Kind.FAILED) {
                    onHeartbeat(reply, sentMs, hadWon);
                    return;
                }
            }
        }

        private synchronized void onHeartbeat(Reply reply, long sentMs, boolean hadWon) {
            if (!isActive()) {
                return;
            }
            if (reply.kind() == Kind.NO_LEASE) {
                giveUp();
                return;
            }
            rebuildGuard.onHeartbeat(reply.revision());
            if (token == 0 || token == reply.number("tokens")) {
                ttlMs = Math.min(ttlMs, reply.number("ttl_ms"));
                renewedMs = sentMs;
                deadlineMs = sentMs + ttlMs;
            } else if (hadWon) {
                isDismissed = true;
            }
        }

        // Step 3. Returns false if the attempt ends before the name is won.
        private boolean acquire() throws InterruptedException {
            String path = "/api/locks?wait=" + WAIT_S + "&env_id=" + ENV_ID;
            String body = """
                {"node_id": %s, "acquire": [{"name": %s, "process_id": %s}]}
                """.formatted(nodeId, quote(name), randomId());
            while (token == 0 && isActive()) {
                Reply reply = cluster.send("POST", path, body, WAIT_S, Map.of());
                switch (reply.word("state")) {
                    case "held" -> onGrant(reply.number("token"));
                    case "lost" -> giveUp();
                    case "refused" -> {
                        System.err.println("cannot acquire " + name + ": " + reply.word("code"));
                        TimeUnit.SECONDS.sleep(WAIT_S);
                    }
                    default -> { } // still waiting, or the request has failed
                }
            }
            return token != 0;
        }

        private synchronized void onGrant(long granted) {
            rebuildGuard.onGrant(granted);
            token = granted;
        }

        private synchronized boolean mayBegin() {
            return deadlineMs - nowMs() >= ttlMs / 2 && rebuildGuard.isSafe();
        }

        private void work() throws InterruptedException {
            while (isActive() && !mayBegin()) {
                Thread.sleep(RETRY_MS);
            }
            if (!isActive()) {
                return;
            }
            long beganMs = nowMs();
            try {
                while (isActive()) {
                    doOneStep(token);
                }
                outcome = outcomeOfStop(beganMs);
            } catch (Throwable e) {
                // Report only the type, because the message may contain secrets.
                outcome = outcome("failed", e.getClass().getName(), workedMs(beganMs));
                throw e;
            }
            System.err.println("giving up " + name);
        }

        private synchronized Map<String, String> outcomeOfStop(long beganMs) {
            if (hasLapsed() && !isDismissed) {
                return outcome("failed", "lease not renewed", workedMs(beganMs));
            }
            return outcome("stopped", "", workedMs(beganMs));
        }

        /** After a lapse, the process may have been suspended since its last renewal. */
        private synchronized long workedMs(long beganMs) {
            long endedMs = hasLapsed() ? renewedMs : nowMs();
            return Math.max(0, endedMs - beganMs);
        }

        // Step 4. If it fails, the lease expires by itself.
        private void release() throws InterruptedException {
            giveUp();
            long untilMs = nowMs() + TTL_MS / 2;
            while (nowMs() < untilMs) {
                Reply reply = cluster.send("DELETE", nodePath, "", 0, outcome);
                if (reply.kind() != Kind.FAILED) {
                    return;
                }
            }
        }
    }

    /** Notices a rebuilt or restored cluster, which may not know a holder that is still working. */
    private static final class RebuildGuard {
        private long lastRevision; // 0 before the first heartbeat
        private long safeFromMs = nowMs();

        synchronized void onHeartbeat(long revision) {
            if (revision < lastRevision || isJump(revision)) {
                safeFromMs = nowMs() + TTL_MS;
            }
            lastRevision = revision;
        }

        synchronized void onGrant(long token) {
            if (isJump(token)) {
                safeFromMs = nowMs() + TTL_MS;
            }
        }

        synchronized boolean isSafe() {
            return nowMs() >= safeFromMs;
        }

        private boolean isJump(long revision) {
            return lastRevision != 0 && revision - lastRevision >= RESTORE_JUMP;
        }
    }

    private enum Kind { OK, NO_LEASE, FAILED }

    /** Java has no JSON parser. A search is enough, because each key that we need occurs once. */
    private record Reply(Kind kind, String json, long revision) {
        /** Returns "" if the key is missing. */
        String word(String key) {
            var matcher = Pattern.compile(quote(key) + "\\s*:\\s*\"?(\\w+)").matcher(json);
            return matcher.find() ? matcher.group(1) : "";
        }

        /** Returns 0 if the key is missing. */
        long number(String key) {
            String digits = word(key);
            return digits.isEmpty() ? 0 : Long.parseLong(digits);
        }
    }

    /** Sends requests to one replica until it fails, and then to the next. */
    private static final class Cluster {
        private final List<URI> endpoints;
        private final AtomicInteger current;
        private final FollowedFile<String> tokenFile;
        private final FollowedFile<HttpClient> caFile;

        Cluster() throws IOException, GeneralSecurityException {
            String list = variable("CALLSIGN_ENDPOINTS", "127.0.0.1:8101");
            endpoints = Stream.of(list.split(",")).map(String::strip).map(Cluster::toUri).toList();
            current = new AtomicInteger(RANDOM.nextInt(endpoints.size()));
            tokenFile = new FollowedFile<>("CALLSIGN_TOKEN_FILE", Cluster::parseToken, "");
            caFile = new FollowedFile<>("CALLSIGN_CA", pem -> newClient(trustOnly(pem)),
                    newClient(SSLContext.getDefault()));
        }

        /** Tries once. It pauses after a failure, so the caller can retry immediately. */
        Reply send(String method, String path, String body, long waitS, Map<String, String> headers)
                throws InterruptedException {
            int used = current.get();
            URI uri = endpoints.get(used).resolve(path);
            var request = HttpRequest.newBuilder(uri).method(method, BodyPublishers.ofString(body));
            headers.forEach(request::header);
            String accessToken = tokenFile.get();
            if (!accessToken.isEmpty()) {
                request.header("Authorization", "Bearer " + accessToken);
            }
            try {
                return exchange(request.build(), TTL_MS / 6 + waitS * 1000);
            } catch (IOException e) {
                System.err.println(method + " " + uri + ": " + e.getMessage());
                current.compareAndSet(used, (used + 1) % endpoints.size());
                Thread.sleep(RETRY_MS);
                return new Reply(Kind.FAILED, "", 0);
            }
        }

        private static URI toUri(String endpoint) {
            String scheme = variable("CALLSIGN_CA", "").isEmpty() ? "http://" : "https://";
            return URI.create(endpoint.contains("://") ? endpoint : scheme + endpoint);
        }

        private Reply exchange(HttpRequest request, long timeoutMs)
                throws IOException, InterruptedException {
            // The timeout of an HttpRequest would not cover the body of the response.
            var pending = caFile.get().sendAsync(request, BodyHandlers.ofString());
            try {
                var response = pending.get(timeoutMs, TimeUnit.MILLISECONDS);
                String json = response.body().strip();
                if (response.statusCode() == 404 && json.contains(quote("node_not_found"))) {
                    return new Reply(Kind.NO_LEASE, "", 0);
                }
                if (response.statusCode() != 200) {
                    throw new IOException(response.statusCode() + " " + json);
                }
                long revision = response.headers().firstValueAsLong("Callsign-Revision").orElse(0);
                return new Reply(Kind.OK, json, revision);
            } catch (ExecutionException e) {
                throw new IOException(e.getCause());
            } catch (TimeoutException e) {
                throw new IOException("timed out", e);
            } finally {
                pending.cancel(true); // closes the connection of an unfinished request
            }
        }

        private static String parseToken(String text) throws IOException {
            if (!text.matches("[!-~]+")) {
                throw new IOException("the file must contain one token");
            }
            return text;
        }

        private static HttpClient newClient(SSLContext tls) {
            return HttpClient.newBuilder().version(Version.HTTP_1_1).sslContext(tls).build();
        }

        private static SSLContext trustOnly(String pem)
                throws IOException, GeneralSecurityException {
            var store = KeyStore.getInstance(KeyStore.getDefaultType());
            store.load(null, null);
            var parser = CertificateFactory.getInstance("X.509");
            var input = new ByteArrayInputStream(pem.getBytes(UTF_8));
            for (var certificate : parser.generateCertificates(input)) {
                store.setCertificateEntry("ca-" + store.size(), certificate);
            }
            if (store.size() == 0) {
                throw new IOException("the file must contain a certificate");
            }
            var trust = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
            trust.init(store);
            var context = SSLContext.getInstance("TLS");
            context.init(null, trust.getTrustManagers(), null);
            return context;
        }
    }

    private interface Parser<T> {
        T parse(String text) throws IOException, GeneralSecurityException;
    }

    /** The last valid content of the file that a variable names. It must be valid at the start. */
    private static final class FollowedFile<T> {
        private final String path;
        private final Parser<T> parser;
        private final boolean isFollowed;
        private String text;
        private T value;

        FollowedFile(String key, Parser<T> parser, T fallback)
                throws IOException, GeneralSecurityException {
            this.path = variable(key, "");
            this.parser = parser;
            isFollowed = Files.isRegularFile(Path.of(path)); // a pipe can be read only once
            value = fallback;
            if (!path.isEmpty()) {
                read();
            }
        }

        synchronized T get() {
            try {
                if (isFollowed) {
                    read();
                }
            } catch (IOException | GeneralSecurityException e) {
                System.err.println("keeping the former content of " + path + ": " + e);
            }
            return value;
        }

        private void read() throws IOException, GeneralSecurityException {
            byte[] bytes = Files.readAllBytes(Path.of(path));
            String latest = new String(bytes, UTF_8).replace("\uFEFF", "").strip(); // without a BOM
            if (!latest.equals(text)) {
                value = parser.parse(latest);
                text = latest;
            }
        }
    }

    /** Returns the headers that tell `callsign ps` and `callsign history` how the work ended. */
    private static Map<String, String> outcome(String result, String reason, long durationMs) {
        return Map.of(
                "Callsign-Outcome", result,
                "Callsign-Reason", reason.replaceAll("[^ -~]", "?"),
                "Callsign-Duration-Ms", Long.toString(durationMs));
    }

    /** On Linux, System.nanoTime() stands still while the host is suspended. */
    private static long nowMs() {
        if (!IS_LINUX) {
            return TimeUnit.NANOSECONDS.toMillis(System.nanoTime());
        }
        try {
            String seconds = Files.readString(Path.of("/proc/uptime")).split(" ")[0];
            return Math.round(Double.parseDouble(seconds) * 1000);
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
    }

    private static long randomId() {
        return RANDOM.nextLong(1, 1L << 53);
    }

    /** InetAddress fails if the name has no address, as in some containers. */
    private static String hostName() throws IOException {
        String given = variable("CALLSIGN_HOLDER_HOST", "");
        if (given.matches("[!-~]{1,128}")) {
            return given;
        }
        if (IS_LINUX) {
            return Files.readAllLines(Path.of("/proc/sys/kernel/hostname")).get(0);
        }
        return InetAddress.getLocalHost().getHostName();
    }

    private static String variable(String key, String fallback) {
        String value = System.getenv(key);
        return value == null || value.isEmpty() ? fallback : value;
    }

    /** Returns a JSON string. The text must have no control characters. */
    private static String quote(String text) {
        return '"' + text.replace("\\", "\\\\").replace("\"", "\\\"") + '"';
    }
}
