package example.callsign;

/** A replica has confirmed that there is no such name or value. An outage never causes this. */
public final class NotFound extends CallsignException {
    private static final long serialVersionUID = 1;

    NotFound(String code, String message) {
        super(code, message);
    }
}
