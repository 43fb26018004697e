import example.callsign.Client;
import example.callsign.Entry;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;

/** The jobs with callsign's client. */
final class CallsignProgram implements Jobs.Program {
    private final Client client;

    CallsignProgram(Map<String, String> options) throws IOException {
        Path token = Files.writeString(Files.createTempFile("jobs", null), options.get("--token"));
        token.toFile().deleteOnExit();
        client = Client.builder()
                .endpoints(options.get("--endpoint"))
                .ca(Path.of(options.get("--ca")))
                .tokenFile(token)
                .build();
    }

    @Override
    public void put(String name, int number) {
        client.put(name, 1, number);
    }

    @Override
    public void get(String name) {
        client.get(name);
    }

    @Override
    public List<?> list(String prefix) {
        return client.list(prefix).stream().map(Entry::name).toList();
    }

    @Override
    public void close() {
        client.close();
    }
}
