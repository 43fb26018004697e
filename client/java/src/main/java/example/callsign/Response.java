package example.callsign;

import java.net.http.HttpHeaders;
import java.util.Set;

/** A complete response, which may also come from a proxy or from a foreign server. */
final class Response {
    private static final Set<String> BUSY_CODES =
            Set.of("no_leader", "overloaded", "shutting_down", "not_caught_up", "disk_low");

    enum Kind {
        SUCCESS,
        /** A replica has decided against the request. */
        REFUSAL,
        /** This replica does not accept the token; another one may. */
        DENIAL,
        /** The write needs a higher number. */
        OVERTAKEN,
        /** Nothing was done, and another attempt may succeed. */
        NOT_STARTED,
        /** A write may have taken effect. */
        UNDECIDED
    }

    final int status;
    final byte[] body;
    final Json problem; // empty unless this is an error
    final String code;
    private final HttpHeaders headers;

    Response(int status, HttpHeaders headers, byte[] body) {
        this.status = status;
        this.headers = headers;
        this.body = body;
        problem = status >= 400 ? parseProblem(body) : Json.EMPTY;
        code = problem.text("code");
    }

    Json json() {
        return Json.parse(body);
    }

    Entry entry() {
        return Json.parseEntry(body);
    }

    /** Returns "" if there is no such header. */
    String header(String name) {
        return headers.firstValue(name).orElse("");
    }

    /** Returns 0 if the header is missing or no number. */
    long number(String name) {
        try {
            return Long.parseUnsignedLong(header(name));
        } catch (NumberFormatException _) {
            return 0;
        }
    }

    boolean isFromReplica() {
        return !header("Callsign-Served-By").isEmpty();
    }

    /** A replica asks for 1 s with each 503, but an election takes much less. */
    long retryAfterMs() {
        boolean isBrief = status == 503 && isFromReplica();
        return isBrief ? 0 : Math.clamp(number("Retry-After"), 0, 60) * 1000L;
    }

    Kind kind() {
        boolean isOwnError = !code.isEmpty() && isFromReplica();
        return switch (status) {
            case 200, 201 -> Kind.SUCCESS;
            case 401, 403 -> switch (code) {
                case "unauthorized", "forbidden" -> Kind.DENIAL;
                default -> isOwnError ? Kind.REFUSAL : Kind.NOT_STARTED;
            };
            case 404 -> switch (code) {
                case "process_not_found", "value_not_found", "node_not_found" -> Kind.REFUSAL;
                default -> Kind.NOT_STARTED;
            };
            case 408, 425, 429 -> Kind.NOT_STARTED;
            case 501, 507 -> isOwnError ? Kind.REFUSAL : Kind.UNDECIDED;
            case 503 -> isOwnError || BUSY_CODES.contains(code) ? Kind.NOT_STARTED : Kind.UNDECIDED;
            default -> status < 400 || status >= 500 ? Kind.UNDECIDED : switch (code) {
                case "write_superseded", "sequence_too_low" -> Kind.OVERTAKEN;
                default -> isOwnError ? Kind.REFUSAL : Kind.NOT_STARTED;
            };
        };
    }

    /** For a refusal or a denial. */
    CallsignException toException() {
        String message = problem.text("message");
        if (status == 404 && !code.equals("node_not_found")) {
            return new NotFound(code, message);
        }
        if (status == 409 || status == 412) {
            Entry current = problem.members().get("current") instanceof Entry found ? found : null;
            return new Conflict(status, code, message, current);
        }
        return new Refused(status, code, message);
    }

    @Override
    public String toString() {
        return ("status " + status + " " + code).strip();
    }

    private static Json parseProblem(byte[] body) {
        try {
            return Json.parse(body);
        } catch (Json.Malformed _) {
            return Json.EMPTY;
        }
    }
}
