package example.callsign;

import java.io.UncheckedIOException;
import java.net.ConnectException;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse.BodyHandler;
import java.nio.channels.UnresolvedAddressException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.Executor;
import java.util.concurrent.Executors;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLHandshakeException;
import javax.net.ssl.SSLParameters;

/** The connections to one replica. */
final class Endpoint {
    private static final long RECONNECT_EVERY_MS = 10_000; // so that a slow replica gets few
    private static final Executor THREADS = Executors.newCachedThreadPool(
            Thread.ofPlatform().daemon().name("callsign-http").factory());

    private record Pool(HttpClient http, SSLContext tls) { }

    private final URI origin;
    private final Settings settings;
    private volatile Pool pool; // null until a request needs it
    private long reconnectedMs = Clock.nowMs() - RECONNECT_EVERY_MS;
    private boolean isClosed;

    Endpoint(URI origin, Settings settings) {
        this.origin = origin;
        this.settings = settings;
    }

    /** Whether the replica has certainly not received a request that failed like this. */
    static boolean wasNotSent(Throwable error) {
        Throwable cause = error instanceof CompletionException ? error.getCause() : error;
        return cause instanceof ConnectException || cause instanceof SSLHandshakeException;
    }

    static String describe(Throwable error) {
        Throwable cause = error instanceof CompletionException ? error.getCause() : error;
        if (!(cause instanceof ConnectException)) {
            return cause.toString();
        }
        while (cause.getCause() != null) {
            cause = cause.getCause();
        }
        return cause instanceof UnresolvedAddressException ? "unknown host" : "cannot connect";
    }

    /**
     * Begins one attempt, and never blocks. The result completes on the common pool, which the
     * program may keep busy. So callers take the response from their handler, and only failures
     * from the result. Cancelling it closes the connection.
     */
    CompletableFuture<?> send(Request request, Body body, String token, BodyHandler<?> handler) {
        var builder = HttpRequest.newBuilder(URI.create(origin + request.target()))
                .method(request.method, body);
        request.headers.forEach(builder::header);
        if (!token.isEmpty()) {
            builder.header("Authorization", "Bearer " + token);
        }
        SSLContext tls = settings.tls().get();
        Pool current = pool;
        try {
            if (current == null || current.tls() != tls) {
                current = connect(tls);
            }
        } catch (UncheckedIOException | ConnectException e) {
            return CompletableFuture.failedFuture(new ConnectException().initCause(e));
        }
        return current.http().sendAsync(builder.build(), handler);
    }

    /** After a silence, the idle connections may be dead too. Running requests continue. */
    synchronized void reconnect() {
        if (Clock.nowMs() - reconnectedMs >= RECONNECT_EVERY_MS) {
            reconnectedMs = Clock.nowMs();
            retire();
        }
    }

    synchronized void close() {
        isClosed = true;
        if (pool != null) {
            pool.http().shutdownNow();
            pool = null;
        }
    }

    @Override
    public String toString() {
        return origin.toString();
    }

    private synchronized Pool connect(SSLContext tls) throws ConnectException {
        if (isClosed) {
            throw new ConnectException("the client is closed");
        }
        if (pool == null || pool.tls() != tls) {
            retire();
            // A direct executor saves several changes of threads in each call. But HttpClient
            // looks up host names in its executor, and that can hang.
            boolean isLiteral = Settings.literalAddress(origin).isPresent();
            var builder = HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1)
                    .proxy(HttpClient.Builder.NO_PROXY)
                    .executor(isLiteral ? Runnable::run : THREADS)
                    .sslContext(tls).sslParameters(new SSLParameters());
            pool = new Pool(builder.build(), tls);
        }
        return pool;
    }

    private void retire() {
        if (pool != null) {
            pool.http().shutdown();
            pool = null;
        }
    }
}
