package example.callsign;

import java.io.ByteArrayOutputStream;
import java.io.FileInputStream;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicBoolean;

/** The last valid content of some files, which may be replaced while the program runs. */
final class Followed<T> {
    private static final long READ_EVERY_MS = 250;

    interface Parser<T> {
        T parse(Map<Path, String> texts) throws IOException, GeneralSecurityException;
    }

    private final List<Path> paths;
    private final Parser<T> parser;
    private final AtomicBoolean isReading = new AtomicBoolean(); // guards the next three
    private Map<Path, String> texts = Map.of(); // of the value
    private Map<Path, String> seen = Map.of(); // also if they are invalid
    private String problem = ""; // of the last warning
    private volatile long readMs = Clock.nowMs();
    private volatile T value;

    /** Throws IllegalArgumentException unless the files are valid now. */
    Followed(List<Path> paths, Parser<T> parser) {
        this.paths = paths;
        this.parser = parser;
        try {
            read();
        } catch (IOException | GeneralSecurityException e) {
            throw new IllegalArgumentException("cannot use " + names() + ": " + e.getMessage(), e);
        }
    }

    T get() {
        return Clock.nowMs() - readMs < READ_EVERY_MS ? value : reload();
    }

    /** Does not wait for another thread that is reading. */
    T reload() {
        if (!isReading.compareAndSet(false, true)) {
            return value;
        }
        try {
            read();
            problem = "";
        } catch (IOException | GeneralSecurityException e) {
            String latest = e + " " + seen.hashCode();
            if (!problem.equals(latest)) {
                problem = latest;
                Log.warn("keeping the former content of " + names() + ": " + e.getMessage());
            }
        } finally {
            readMs = Clock.nowMs();
            isReading.set(false);
        }
        return value;
    }

    private void read() throws IOException, GeneralSecurityException {
        var latest = new HashMap<>(texts);
        for (Path path : paths) {
            boolean isPipe = Files.exists(path) && !Files.isRegularFile(path);
            if (isPipe && latest.containsKey(path)) {
                continue; // it can be read only once
            }
            try (var file = new FileInputStream(path.toFile())) {
                var bytes = new ByteArrayOutputStream();
                file.transferTo(bytes);
                latest.put(path, bytes.toString(StandardCharsets.UTF_8).replace("\uFEFF", ""));
            }
        }
        seen = latest;
        if (value == null || !latest.equals(texts)) {
            value = parser.parse(latest);
            texts = latest;
        }
    }

    private String names() {
        return String.join(", ", paths.stream().map(Path::toString).toList());
    }
}
