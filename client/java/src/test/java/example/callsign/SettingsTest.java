package example.callsign;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.nio.file.Files;
import java.nio.file.Path;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** These tests connect to nothing. */
class SettingsTest {
    @TempDir
    private Path folder;

    @Test
    void endpointsAreChecked() {
        assertEquals("[http://127.0.0.1:8101]", endpoints(Map.of()));
        assertEquals("[http://a:1, https://[::1]:2]",
                endpoints(Map.of("CALLSIGN_ENDPOINTS", " a:1, HTTPS://[::1]:2/ a:1")));
        for (String wrong : List.of(",", "8101", "ftp://a:1", "a:1/api", "me:secret@a:1", "a_b:1",
                "a:65536")) {
            var error = assertThrows(IllegalArgumentException.class,
                    () -> endpoints(Map.of("CALLSIGN_ENDPOINTS", wrong)), wrong);
            assertTrue(error.getMessage().startsWith("endpoint 1 must"));
        }
    }

    @Test
    void aProfileIsNotIgnored() {
        var variables = Map.of("CALLSIGN_PROFILE", "production");
        assertThrows(IllegalArgumentException.class, () -> endpoints(variables));
        Settings given = Settings.of(Sandbox.builderWith(variables).endpoints("a:1"));
        assertEquals("[http://a:1]", given.endpoints().toString());
    }

    @Test
    void aJobUsesTheClusterOfItsLockUnlessItChoosesAnother() {
        var variables = new HashMap<>(Map.of("CALLSIGN_LOCK_ENDPOINTS", "lock:1",
                "CALLSIGN_PROFILE", "p", "CALLSIGN_OUTER_PROFILE", "p"));
        assertEquals("[http://lock:1]", endpoints(variables));
        variables.putAll(Map.of("CALLSIGN_ENDPOINTS", "own:1", "CALLSIGN_PROFILE", ""));
        assertEquals("[http://own:1]", endpoints(variables));
    }

    @Test
    void aTokenGoesOverPlainHttpOnlyToLoopback() throws Exception {
        Path file = Files.writeString(folder.resolve("token"), "secret");
        var variables = new HashMap<>(Map.of("CALLSIGN_TOKEN_FILE", file.toString(),
                "CALLSIGN_ENDPOINTS", "localhost:1,127.0.0.2:1,[::1]:1"));
        assertEquals("secret", Settings.of(Sandbox.builderWith(variables)).token().get());
        variables.put("CALLSIGN_ENDPOINTS", "localhost:1,replica.test:1");
        assertThrows(IllegalArgumentException.class, () -> endpoints(variables));
        variables.put("CALLSIGN_INSECURE_TOKEN", "yes");
        assertEquals("[http://localhost:1, http://replica.test:1]", endpoints(variables));
    }

    @Test
    void aTokenFileKeepsItsLastValidContent() throws Exception {
        Path file = folder.resolve("token");
        Files.writeString(file, "\uFEFF# a comment\r\nAuthorization: Bearer first\r\n");
        Followed<String> token = Credentials.token(file);
        Files.writeString(file, "two words");
        assertEquals("first", token.reload());
        Files.delete(file);
        assertEquals("first", token.reload());
        Files.writeString(file, "second\n");
        Sandbox.eventually("it is read again", () -> token.get().equals("second"));
    }

    private static String endpoints(Map<String, String> variables) {
        return Settings.of(Sandbox.builderWith(variables)).endpoints().toString();
    }
}
