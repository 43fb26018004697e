package example.callsign;

/** No replica has served the call in time. Nothing was changed, so a retry is safe. */
public final class Unavailable extends CallsignException {
    private static final long serialVersionUID = 1;

    Unavailable(String code, String message) {
        super(code, message);
    }
}
