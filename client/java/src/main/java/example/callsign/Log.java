package example.callsign;

import java.lang.System.Logger.Level;

/** Writes to the logger "example.callsign". An instance logs the outages of one activity. */
final class Log {
    private final String subject;
    private String failure; // the code of the last warning, until the recovery

    Log(String subject) {
        this.subject = subject;
    }

    static void warn(String message) {
        write(Level.WARNING, message);
    }

    /** Warns once for each kind of failure in a row. */
    synchronized void failed(CallsignException error) {
        boolean isIntended = Thread.currentThread().isInterrupted();
        if (!isIntended && !error.code().equals(failure)) {
            failure = error.code();
            warn(subject + " fails, and keeps trying: " + error.getMessage());
        }
    }

    synchronized void succeeded() {
        if (failure != null) {
            failure = null;
            write(Level.INFO, subject + " works again");
        }
    }

    private static void write(Level level, String message) {
        System.getLogger("example.callsign").log(level, message);
    }
}
