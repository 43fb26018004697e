package example.callsign;

import java.net.URLEncoder;
import java.nio.charset.StandardCharsets;
import java.util.HashMap;
import java.util.Map;
import java.util.function.BooleanSupplier;

/** What a call sends, and how patient it is. One thread builds and sends it. */
final class Request {
    final String method;
    final Map<String, String> headers = new HashMap<>();
    byte[] body;
    boolean isWrite; // it gets an idempotency key and a number
    boolean isUrgent; // its attempts stay frequent, because a holder must soon stop
    Sequence sequence; // of a guarded write
    BooleanSupplier mayBeSent = () -> true; // is asked before each attempt
    long timeoutMs; // 0 for that of the client
    long waitMs; // for which a replica may hold it
    long patienceMs = 500; // of silence, until the next endpoint is asked as well

    private String target;

    Request(String method, String path) {
        this.method = method;
        this.target = path;
    }

    static Request write(String method, String path) {
        var request = new Request(method, path);
        request.isWrite = true;
        return request;
    }

    /** An encoder would replace half of a surrogate pair, and so produce another name. */
    static String wellFormed(String text) {
        for (int at = 0; at < text.length(); at += Character.charCount(text.codePointAt(at))) {
            if (Character.getType(text.codePointAt(at)) == Character.SURROGATE) {
                throw new Refused(400, "bad_name", "a string must be valid Unicode");
            }
        }
        return text;
    }

    String target() {
        return target;
    }

    Request query(String key, String value) {
        String encoded = URLEncoder.encode(wellFormed(value), StandardCharsets.UTF_8);
        target += (target.contains("?") ? "&" : "?") + key + "=" + encoded;
        return this;
    }

    Request query(String key, long value) {
        return query(key, Long.toUnsignedString(value));
    }

    /** Restricts it to that incarnation of its node, unless the number is 0. */
    Request incarnation(long number) {
        return number == 0 ? this : query("incarnation", number);
    }

    Request headers(Map<String, String> more) {
        headers.putAll(more);
        return this;
    }

    Request json(Map<String, ?> object) {
        body = Json.encode(object);
        return this;
    }

    /** Makes it a poll. A replica checks only twice a second whether the wait is over. */
    Request waitSeconds(long seconds) {
        waitMs = seconds * 1000;
        patienceMs = 1000;
        timeoutMs = 2 * waitMs + 5000;
        return query("wait", seconds);
    }
}
