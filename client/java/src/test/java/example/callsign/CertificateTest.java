package example.callsign;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.sun.net.httpserver.HttpsConfigurator;
import com.sun.net.httpserver.HttpsExchange;
import com.sun.net.httpserver.HttpsParameters;
import com.sun.net.httpserver.HttpsServer;
import java.net.InetSocketAddress;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** Only a proxy asks for a client's certificate. This one responds with its subject as the name. */
class CertificateTest {
    @TempDir
    private Path folder;
    private HttpsServer proxy;

    @BeforeEach
    void startProxy() throws Exception {
        for (String name : List.of("proxy", "first", "second")) {
            Process openssl = new ProcessBuilder("openssl", "req", "-x509", "-nodes", "-newkey",
                    name.equals("second") ? "rsa:2048" : "ed25519", "-subj", "/CN=" + name,
                    "-addext", "subjectAltName=IP:127.0.0.1", "-keyout", name + ".key", "-out",
                    name + ".crt").directory(folder.toFile()).start();
            assertEquals(0, openssl.waitFor());
        }
        Path clients = join("clients", "first.crt", "second.crt");
        var tls = Credentials.tls(clients, file("proxy.crt"), file("proxy.key")).get();
        proxy = HttpsServer.create(new InetSocketAddress("127.0.0.1", 0), 0);
        proxy.setHttpsConfigurator(new HttpsConfigurator(tls) {
            @Override
            public void configure(HttpsParameters parameters) {
                var demanding = tls.getDefaultSSLParameters();
                demanding.setNeedClientAuth(true);
                parameters.setSSLParameters(demanding);
            }
        });
        proxy.createContext("/", exchange -> {
            String name = ((HttpsExchange) exchange).getSSLSession().getPeerPrincipal().getName();
            exchange.sendResponseHeaders(200, 0);
            exchange.getResponseBody().write(Json.encode(Map.of("name", name, "revision", 1L)));
            exchange.close();
        });
        proxy.start();
    }

    @AfterEach
    void stopProxy() {
        proxy.stop(0);
    }

    @Test
    void aClientFollowsItsCertificate() throws Exception {
        Path both = join("both", "first.crt", "first.key");
        try (var client = builder("127.0.0.1").cert(both).build()) {
            assertEquals("CN=first", client.get("a").name());
            join("both", "second.crt", "second.key");
            Sandbox.eventually("it is used", () -> client.get("a").name().equals("CN=second"));
        }
    }

    @Test
    void theCertificateOfAnotherHostGetsNoWrite() {
        try (var client = builder("localhost").cert(file("first.crt")).key(file("first.key"))
                .timeout(Duration.ofSeconds(3)).build()) {
            String message = assertThrows(Unavailable.class, () -> client.remove("a")).getMessage();
            assertTrue(message.contains("SSLHandshakeException"), message);
        }
    }

    private Client.Builder builder(String host) {
        return Sandbox.builderWith(Map.of()).ca(file("proxy.crt"))
                .endpoints(host + ":" + proxy.getAddress().getPort());
    }

    private Path file(String name) {
        return folder.resolve(name);
    }

    private Path join(String name, String first, String second) throws Exception {
        return Files.writeString(file(name),
                Files.readString(file(first)) + Files.readString(file(second)));
    }
}
