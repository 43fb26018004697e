package example.callsign;

import java.io.IOException;
import java.net.http.HttpResponse.BodySubscriber;
import java.net.http.HttpResponse.BodySubscribers;
import java.net.http.HttpResponse.ResponseInfo;
import java.nio.charset.StandardCharsets;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Flow;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;

/** One connection with server-sent events. One thread reads it. */
final class EventStream implements Flow.Subscriber<String>, AutoCloseable {
    private static final long SILENCE_MS = 3000; // a replica sends a ping every second
    private static final long IDLE_MS = 15_000; // and a bookmark every 5 to 10 s
    private static final int WINDOW = 1024; // lines that are read ahead

    record Message(String kind, byte[] data, boolean hasId) { }

    private final Endpoint endpoint;
    // Lines, and then a Throwable; or one Response that is no stream.
    private final BlockingQueue<Object> items = new LinkedBlockingQueue<>();
    private final CompletableFuture<?> exchange;
    private volatile Flow.Subscription subscription;
    private long lines;

    EventStream(Endpoint endpoint, Request request, String token) {
        this.endpoint = endpoint;
        exchange = endpoint.send(request, new Body(null), token, this::onHead);
        exchange.exceptionally(error -> {
            onError(error);
            return null;
        });
    }

    /** Throws Refused if the replica refuses the stream, and IOException for all other ends. */
    Message next() throws IOException, InterruptedException {
        long untilMs = Clock.nowMs() + IDLE_MS;
        String kind = "";
        String data = "";
        boolean hasId = false;
        while (Clock.nowMs() < untilMs) {
            String line = nextLine();
            String value = line.substring(line.indexOf(':') + 1).strip();
            if (line.startsWith("event:")) {
                kind = value;
            } else if (line.startsWith("data:")) {
                data += value;
            } else if (line.startsWith("id:")) {
                hasId = true;
            } else if (line.isEmpty() && !kind.isEmpty()) {
                return new Message(kind, data.getBytes(StandardCharsets.UTF_8), hasId);
            } else if (line.isEmpty()) {
                hasId = false;
            }
        }
        throw new IOException("the stream has no events");
    }

    @Override
    public void close() {
        exchange.cancel(true);
    }

    @Override
    public void onSubscribe(Flow.Subscription given) {
        subscription = given;
        given.request(WINDOW);
    }

    @Override
    public void onNext(String line) {
        items.add(line);
    }

    @Override
    public void onError(Throwable error) {
        items.add(error);
    }

    @Override
    public void onComplete() {
        items.add(new IOException("the stream has ended"));
    }

    private BodySubscriber<?> subscriberFor(ResponseInfo head) {
        String type = head.headers().firstValue("Content-Type").orElse("");
        if (head.statusCode() == 200 && type.startsWith("text/event-stream")) {
            return BodySubscribers.fromLineSubscriber(this);
        }
        return BodySubscribers.mapping(BodySubscribers.ofByteArray(),
                body -> items.add(new Response(head.statusCode(), head.headers(), body)));
    }

    private BodySubscriber<Object> onHead(ResponseInfo head) {
        return BodySubscribers.mapping(subscriberFor(head), body -> body);
    }

    private String nextLine() throws IOException, InterruptedException {
        switch (items.poll(SILENCE_MS, TimeUnit.MILLISECONDS)) {
            case String line -> {
                if (++lines % (WINDOW / 2) == 0) {
                    subscription.request(WINDOW / 2);
                }
                return line;
            }
            case Response response -> {
                boolean isDecided = response.kind() == Response.Kind.REFUSAL
                        || response.kind() == Response.Kind.DENIAL;
                if (isDecided && response.toException() instanceof Refused refused) {
                    throw refused;
                }
                throw new IOException(response.toString());
            }
            case Throwable error -> throw new IOException(Endpoint.describe(error));
            case null, default -> {
                endpoint.reconnect();
                throw new IOException("timed out");
            }
        }
    }
}
