package example.callsign;

/** The write may have taken effect, or may still. Read the name or value to find out. */
public final class OutcomeUnknown extends CallsignException {
    private static final long serialVersionUID = 1;

    OutcomeUnknown(String code, String message) {
        super(code, message);
    }
}
