package example.callsign;

/** The request is invalid or not allowed, or exceeds a limit. Nothing was changed. */
public sealed class Refused extends CallsignException permits Conflict {
    private static final long serialVersionUID = 1;

    private final int status;

    Refused(int status, String code, String message) {
        super(code, message);
        this.status = status;
    }

    /** Whether a new token or a free quota can end the refusal. */
    boolean mayPass() {
        return status == 401 || status == 403 || status == 507;
    }

    boolean isLeaseGone() {
        return code().equals("node_not_found") || code().equals("node_down")
                || code().equals("incarnation_ended");
    }
}
