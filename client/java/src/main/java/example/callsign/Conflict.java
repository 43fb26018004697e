package example.callsign;

import java.util.Optional;

/** A condition was not met, or the state of the node does not permit the request. */
public final class Conflict extends Refused {
    private static final long serialVersionUID = 1;

    private final transient Entry current;

    Conflict(int status, String code, String message, Entry current) {
        super(status, code, message);
        this.current = current;
    }

    /** Returns the conflicting entry, if there is one. */
    public Optional<Entry> current() {
        return Optional.ofNullable(current);
    }
}
