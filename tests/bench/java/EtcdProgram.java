import static java.nio.charset.StandardCharsets.UTF_8;

import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.Client;
import io.etcd.jetcd.KV;
import io.etcd.jetcd.KeyValue;
import io.etcd.jetcd.options.GetOption;
import java.io.File;
import java.util.List;
import java.util.Map;
import javax.net.ssl.SSLException;

/** The jobs with jetcd. */
final class EtcdProgram implements Jobs.Program {
    private static final GetOption PREFIX = GetOption.builder().isPrefix(true).build();

    private final Client client;
    private final KV keys;

    EtcdProgram(Map<String, String> options) throws SSLException {
        var ca = new File(options.get("--ca"));
        var cert = new File(options.get("--cert"));
        var key = new File(options.get("--key"));
        client = Client.builder()
                .endpoints(options.get("--endpoint").split(","))
                .authority("etcd.test")
                .sslContext(tls -> tls.trustManager(ca).keyManager(cert, key))
                .build();
        keys = client.getKVClient();
    }

    @Override
    public void put(String name, int number) {
        keys.put(bytes(name), bytes(Integer.toString(number))).join();
    }

    @Override
    public void get(String name) {
        keys.get(bytes(name)).join().getKvs().getFirst();
    }

    @Override
    public List<?> list(String prefix) {
        return keys.get(bytes(prefix), PREFIX).join().getKvs().stream()
                .map(KeyValue::getKey)
                .toList();
    }

    @Override
    public void close() {
        client.close();
    }

    private static ByteSequence bytes(String text) {
        return ByteSequence.from(text, UTF_8);
    }
}
