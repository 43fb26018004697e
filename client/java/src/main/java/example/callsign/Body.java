package example.callsign;

import java.net.http.HttpRequest.BodyPublisher;
import java.net.http.HttpRequest.BodyPublishers;
import java.nio.ByteBuffer;
import java.util.concurrent.Flow;
import java.util.concurrent.atomic.AtomicReference;

/**
 * The body of one attempt. HttpClient does not say whether it has sent a request, but a request
 * whose body it has not taken has no effect.
 */
final class Body implements BodyPublisher {
    private enum State { WAITING, TAKEN, WITHDRAWN }

    private final BodyPublisher bytes;
    private final AtomicReference<State> state = new AtomicReference<>(State.WAITING);

    /** Takes null for none. */
    Body(byte[] content) {
        bytes = content == null ? BodyPublishers.noBody() : BodyPublishers.ofByteArray(content);
    }

    /** Returns true if the request can never arrive completely. Cancel its exchange afterwards. */
    boolean withdraw() {
        return contentLength() > 0 && settle(State.WITHDRAWN);
    }

    @Override
    public long contentLength() {
        return bytes.contentLength();
    }

    @Override
    public void subscribe(Flow.Subscriber<? super ByteBuffer> subscriber) {
        if (settle(State.TAKEN)) {
            bytes.subscribe(subscriber);
        }
    }

    private boolean settle(State wanted) {
        state.compareAndSet(State.WAITING, wanted);
        return state.get() == wanted;
    }
}
