package example.callsign;

import java.net.http.HttpResponse.BodySubscribers;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import java.util.function.Function;
import java.util.stream.Collectors;

/**
 * Sends one request until a replica decides it, and knows whether a write may have taken effect.
 *
 * <pre>
 * result of an attempt                       next
 * no connection; not started; a denial       the next endpoint; this one again after a pause
 * sent without a valid response; undecided   the same, and a write is "lost"
 * silence for the request's patience         the next endpoint as well
 * twice that silence, then doubling          a new connection to the same one as well
 * overtaken                                  the same endpoint, with a higher number
 * success or refusal                         it is the result
 * </pre>
 *
 * <p>All attempts of a write have one idempotency key, so together they take effect once.
 */
final class Call<T> {
    private static final long LAST_ATTEMPT_MS = 100; // a shorter one only makes a write "unknown"
    private static final long LINGER_MS = 3000; // for the attempts that outlast their call

    /** The state of one endpoint within this call. */
    private static final class Turn {
        int index;
        long readyMs;
        int running;
        int failures;
        String failure;
    }

    /** The response or the error is written before the attempt is queued in `ended`. */
    private static final class Attempt {
        Turn turn;
        String token;
        Body body;
        long sentMs;
        CompletableFuture<?> exchange;
        volatile Response response;
        volatile Throwable error;

        void cancel() {
            if (response == null) {
                exchange.cancel(true);
            }
        }
    }

    private final Transport transport;
    private final Request request;
    private final Function<Response, T> parse;
    private final List<Turn> turns = new ArrayList<>();
    private final List<Attempt> running = new ArrayList<>();
    private final BlockingQueue<Attempt> ended = new LinkedBlockingQueue<>();
    private Writer.Write write;
    private long sequenceNumber;
    private int supersessions;
    private long nextMs = Clock.nowMs(); // no attempt begins earlier
    private boolean hasSlot;
    private boolean isLost;
    private boolean isDecided;
    private Response denial;
    private T result;

    Call(Transport transport, Request request, Function<Response, T> parse) {
        this.transport = transport;
        this.request = request;
        this.parse = parse;
        int first = transport.first;
        int count = transport.endpoints.size();
        for (int offset = 0; offset < count; offset++) {
            var turn = new Turn();
            turn.index = (first + offset) % count;
            turn.readyMs = nextMs;
            turns.add(turn);
        }
    }

    T run() {
        if (request.isWrite) {
            write = transport.writer.new Write();
            request.headers.put("Idempotency-Key", write.key);
        }
        if (request.sequence != null) {
            sequenceNumber = request.sequence.raise(0);
        }
        try {
            return awaitResult();
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
            CallsignException error = undecided("interrupted", "the call was interrupted");
            error.initCause(e);
            throw error;
        } finally {
            end();
        }
    }

    private T awaitResult() throws InterruptedException {
        long timeoutMs = request.timeoutMs > 0 ? request.timeoutMs : transport.settings.timeoutMs();
        long deadlineMs = Clock.nowMs() + timeoutMs;
        long lastStartMs = deadlineMs - Math.min(LAST_ATTEMPT_MS, timeoutMs / 2);
        if (transport.slots != null) {
            hasSlot = transport.slots.take(lastStartMs - Clock.nowMs());
            if (!hasSlot) {
                throw new Unavailable("overloaded", "earlier calls have had no result in time");
            }
        }
        while (!isDecided) {
            if (Thread.interrupted()) {
                throw new InterruptedException();
            }
            if (transport.isClosed) {
                throw undecided("closed", "the client is closed");
            }
            long nowMs = Clock.nowMs();
            if (nowMs >= deadlineMs || isDeniedEverywhere()) {
                throw giveUp();
            }
            Turn turn = nextTurn();
            long startMs = nowMs > lastStartMs ? deadlineMs : Math.max(nextMs, turn.readyMs);
            long pauseMs = Math.min(startMs, deadlineMs) - nowMs;
            Attempt attempt = ended.poll(pauseMs, TimeUnit.MILLISECONDS);
            if (attempt != null) {
                onEnd(attempt);
            } else if (startMs <= nowMs) {
                if (!request.mayBeSent.getAsBoolean()) {
                    throw undecided("lock_not_held", "the lock is not held any longer");
                }
                start(turn);
            }
        }
        return result;
    }

    private Turn nextTurn() {
        Turn next = turns.getFirst();
        for (Turn turn : turns) {
            if (turn.readyMs < next.readyMs) {
                next = turn;
            }
        }
        return next;
    }

    private void start(Turn turn) {
        Endpoint endpoint = transport.endpoints.get(turn.index);
        if (turn.running > 0) {
            endpoint.reconnect();
        }
        if (write != null) {
            request.headers.put("Callsign-Writer", write.header(supersessions));
        }
        if (request.sequence != null) {
            request.headers.put("Callsign-Sequence", Long.toString(sequenceNumber));
        }
        var attempt = new Attempt();
        attempt.turn = turn;
        attempt.token = transport.settings.token().get();
        attempt.body = new Body(request.body);
        attempt.exchange = endpoint.send(request, attempt.body, attempt.token,
                head -> BodySubscribers.mapping(BodySubscribers.ofByteArray(), body -> {
                    attempt.response = new Response(head.statusCode(), head.headers(), body);
                    return ended.add(attempt);
                }));
        running.add(attempt);
        attempt.exchange.exceptionally(error -> {
            attempt.error = error;
            ended.add(attempt);
            return null;
        });
        // The silence begins only now, because the first request of a program loads many classes.
        attempt.sentMs = Clock.nowMs();
        long patienceMs = request.isUrgent ? request.patienceMs
                : Math.max(request.patienceMs, transport.patienceMs());
        long silenceMs = 2 * patienceMs << Math.min(turn.running, request.isUrgent ? 0 : 4);
        turn.running++;
        nextMs = attempt.sentMs + request.waitMs + patienceMs;
        turn.readyMs = attempt.sentMs + request.waitMs + silenceMs + Clock.backoffMs(2, silenceMs);
    }

    private void onEnd(Attempt attempt) {
        boolean isLatest = !running.isEmpty() && running.getLast() == attempt;
        if (!running.remove(attempt)) {
            return; // its exchange has failed after the response
        }
        attempt.turn.running--;
        if (isLatest) {
            nextMs = Clock.nowMs();
        }
        if (attempt.response == null) {
            isLost |= !Endpoint.wasNotSent(attempt.error);
            fail(attempt.turn, Endpoint.describe(attempt.error), 0);
            return;
        }
        try {
            onResponse(attempt, attempt.response);
        } catch (Json.Malformed e) {
            isLost = true;
            fail(attempt.turn, "not a response of callsign: " + e.getMessage(), 0);
        }
    }

    private void onResponse(Attempt attempt, Response response) {
        Turn turn = attempt.turn;
        switch (response.kind()) {
            case SUCCESS -> {
                result = parse.apply(response);
                decide(attempt);
            }
            case REFUSAL -> {
                decide(attempt);
                throw response.toException();
            }
            case OVERTAKEN -> onOvertaken(turn, response);
            case DENIAL -> {
                boolean isReplaced = !transport.settings.token().reload().equals(attempt.token);
                denial = isReplaced ? null : response;
                fail(turn, response.toString(), 0);
            }
            case NOT_STARTED -> fail(turn, response.toString(), response.retryAfterMs());
            case UNDECIDED -> {
                isLost = true;
                fail(turn, response.toString(), response.retryAfterMs());
            }
        }
    }

    private void onOvertaken(Turn turn, Response response) {
        if (request.sequence != null && response.code.equals("sequence_too_low")) {
            sequenceNumber = request.sequence.raise(response.problem.number("sequence"));
            turn.failure = "other changes under this lock have overtaken this one; "
                    + "let their writers pause, or give this writer its own lock";
        } else {
            supersessions++;
            turn.failure = response.toString();
        }
        turn.readyMs = Clock.nowMs() + Clock.backoffMs(supersessions, 5L * supersessions);
    }

    private void decide(Attempt attempt) {
        isDecided = true;
        transport.first = attempt.turn.index;
        if (request.waitMs == 0) {
            transport.noteRoundTrip(Clock.nowMs() - attempt.sentMs);
        }
    }

    private void fail(Turn turn, String failure, long retryAfterMs) {
        turn.failure = failure;
        long pauseMs = Clock.backoffMs(++turn.failures, request.patienceMs);
        turn.readyMs = Clock.nowMs() + Math.max(pauseMs, retryAfterMs);
    }

    private boolean isDeniedEverywhere() {
        return denial != null && running.isEmpty()
                && turns.stream().allMatch(turn -> turn.failures > 0);
    }

    /** For the end of the call. Without a result, it withdraws the attempts that are not sent. */
    private boolean mayHaveEffect() {
        if (!request.isWrite) {
            return false;
        }
        return isLost || running.stream().anyMatch(one -> isDecided || !one.body.withdraw());
    }

    private CallsignException giveUp() {
        if (denial != null && !mayHaveEffect()) {
            return denial.toException();
        }
        if (!running.isEmpty()) { // so that short calls do not all wait for a frozen replica
            transport.first = (running.getLast().turn.index + 1) % turns.size();
        }
        String failures = turns.stream()
                .filter(turn -> turn.failure != null || turn.running > 0)
                .map(turn -> transport.endpoints.get(turn.index) + ": "
                        + (turn.failure == null ? "timed out" : turn.failure))
                .collect(Collectors.joining("; "));
        return undecided("unreachable", "no replica has served the call: " + failures);
    }

    private CallsignException undecided(String code, String message) {
        if (mayHaveEffect()) {
            return new OutcomeUnknown("outcome_unknown", "the write may take effect; " + message);
        }
        return new Unavailable(code, message);
    }

    private void end() {
        boolean mayArrive = mayHaveEffect();
        if (write != null) {
            write.end(mayArrive, isDecided);
        }
        if (request.sequence != null && mayArrive) {
            request.sequence.raise(sequenceNumber + 1);
        }
        if (hasSlot) {
            transport.slots.giveBack(isDecided);
        }
        // Cancelling would waste a slow TLS handshake, and the next call would begin another.
        boolean mayFinish = request.waitMs == 0 && (isDecided || !request.isWrite);
        for (Attempt attempt : running) {
            if (mayFinish) {
                CompletableFuture.delayedExecutor(LINGER_MS, TimeUnit.MILLISECONDS, Runnable::run)
                        .execute(attempt::cancel);
            } else {
                attempt.cancel();
            }
        }
    }
}
