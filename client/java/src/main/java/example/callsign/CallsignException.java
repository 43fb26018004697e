package example.callsign;

/** The base of all errors of a call. Each subclass says what the caller may conclude. */
public abstract sealed class CallsignException extends RuntimeException
        permits NotFound, Refused, Unavailable, OutcomeUnknown, LeadershipLost {
    private static final long serialVersionUID = 1;

    private final String code;

    CallsignException(String code, String message) {
        super(message + " (" + code + ")");
        this.code = code;
    }

    /** Returns a stable word, such as "name_taken". */
    public String code() {
        return code;
    }
}
