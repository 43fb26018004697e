package example.callsign;

import java.io.IOException;
import java.net.InetAddress;
import java.nio.ByteBuffer;
import java.nio.CharBuffer;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.HashMap;
import java.util.Map;
import java.util.stream.Stream;

/** The environment variables of a client. An empty one counts as unset. */
record Variables(Map<String, String> all) {
    private static final int ATTRIBUTE_BYTES_MAX = 256;

    /** Returns CALLSIGN_name, or "". */
    String get(String name) {
        return all.getOrDefault("CALLSIGN_" + name, "");
    }

    /** Whether this is a job of `callsign run` that has not chosen a cluster of its own. */
    boolean followsLock() {
        return !get("LOCK_ENDPOINTS").isEmpty() && !isChanged("ENDPOINTS") && !isChanged("PROFILE");
    }

    /** Returns a setting of the job's lock, unless the job has changed its variable. */
    String ofLock(String name) {
        return get(isChanged(name) ? name : "LOCK_" + name);
    }

    /** Returns the attributes that describe the holder of a lock. */
    Map<String, String> holderAttributes() {
        var attributes = new HashMap<String, String>();
        attributes.put("callsign.lead", "1");
        attributes.put("callsign.pid", Long.toString(ProcessHandle.current().pid()));
        String host = get("HOLDER_HOST").matches("[!-~]{1,128}") ? get("HOLDER_HOST") : hostName();
        if (!host.isEmpty()) {
            attributes.put("callsign.host", cut(host));
        }
        String parent = get("LOCK_ENV") + ":" + get("REVISION");
        String lock = inheritedLock();
        if (!lock.isEmpty() && parent.matches("\\d{1,20}:\\d{1,20}")) {
            attributes.put("callsign.parent", cut(parent + ":" + lock));
        }
        return attributes;
    }

    /** `callsign run` sets CALLSIGN_OUTER_X to its own CALLSIGN_X. */
    private boolean isChanged(String name) {
        return !get(name).equals(get("OUTER_" + name));
    }

    /** Returns "" unless it is UTF-8. In the locale C, Java reads all but ASCII as U+FFFD. */
    private String inheritedLock() {
        if (!get("LOCK").contains("\uFFFD")) {
            return get("LOCK");
        }
        try {
            byte[] bytes = Files.readAllBytes(Path.of("/proc/self/environ"));
            return Stream.of(new String(bytes, StandardCharsets.UTF_8).split("\0"))
                    .filter(one -> one.startsWith("CALLSIGN_LOCK=") && !one.contains("\uFFFD"))
                    .map(one -> one.substring(one.indexOf('=') + 1))
                    .findFirst().orElse("");
        } catch (IOException _) {
            return "";
        }
    }

    private static String cut(String text) {
        var characters = CharBuffer.wrap(text);
        var bytes = ByteBuffer.allocate(ATTRIBUTE_BYTES_MAX);
        StandardCharsets.UTF_8.newEncoder().encode(characters, bytes, true);
        return text.substring(0, characters.position());
    }

    /** InetAddress comes last, because it asks the name server. */
    private static String hostName() {
        Path file = Path.of("/proc/sys/kernel/hostname");
        try {
            if (Files.exists(file)) {
                return Files.readAllLines(file).getFirst();
            }
            return InetAddress.getLocalHost().getHostName();
        } catch (IOException _) {
            return "";
        }
    }
}
