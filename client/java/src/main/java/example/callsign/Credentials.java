package example.callsign;

import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.security.KeyFactory;
import java.security.KeyStore;
import java.security.cert.Certificate;
import java.security.cert.CertificateFactory;
import java.security.spec.PKCS8EncodedKeySpec;
import java.util.ArrayList;
import java.util.Base64;
import java.util.List;
import java.util.Objects;
import java.util.regex.Pattern;
import java.util.stream.Stream;
import javax.net.ssl.KeyManager;
import javax.net.ssl.KeyManagerFactory;
import javax.net.ssl.SSLContext;
import javax.net.ssl.TrustManager;
import javax.net.ssl.TrustManagerFactory;

/** Reads the files of the token, the CA and the client's certificate. Each path may be null. */
final class Credentials {
    private Credentials() { }

    /** The token is in the first line that is no comment, possibly as a header for curl. */
    static Followed<String> token(Path file) {
        if (file == null) {
            return new Followed<>(List.of(), _ -> "");
        }
        return new Followed<>(List.of(file), texts -> texts.get(file).lines()
                .map(String::strip)
                .filter(line -> !line.isEmpty() && !line.startsWith("#"))
                .findFirst()
                .map(line -> line.replaceFirst("(?i)^(authorization:\\s*)?(bearer\\s+)?", ""))
                .filter(token -> token.matches("[!-~]+"))
                .orElseThrow(() -> new IOException("the file must contain one token")));
    }

    static Followed<SSLContext> tls(Path ca, Path cert, Path key) {
        List<Path> paths = Stream.of(ca, cert, key).filter(Objects::nonNull).distinct().toList();
        return new Followed<>(paths, texts -> {
            TrustManager[] trust = ca == null ? null : trustOnly(texts.get(ca));
            KeyManager[] identity = cert == null ? null
                    : identify(texts.get(cert), texts.get(key == null ? cert : key));
            var context = SSLContext.getInstance("TLS");
            context.init(identity, trust, null);
            return context;
        });
    }

    /** For plain HTTP. Without a context, HttpClient would load all CAs of the system. */
    static Followed<SSLContext> noTls() {
        return new Followed<>(List.of(), _ -> SSLContext.getInstance("TLS"));
    }

    private static TrustManager[] trustOnly(String pem)
            throws IOException, GeneralSecurityException {
        KeyStore store = emptyStore();
        for (Certificate certificate : certificates(pem)) {
            store.setCertificateEntry("ca-" + store.size(), certificate);
        }
        var factory = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
        factory.init(store);
        return factory.getTrustManagers();
    }

    private static KeyManager[] identify(String certPem, String keyPem)
            throws IOException, GeneralSecurityException {
        Certificate[] chain = certificates(certPem);
        var encoded = new PKCS8EncodedKeySpec(blocks(keyPem, "PRIVATE KEY").getFirst());
        var keys = KeyFactory.getInstance(chain[0].getPublicKey().getAlgorithm());
        char[] password = "in memory".toCharArray();
        KeyStore store = emptyStore();
        store.setKeyEntry("client", keys.generatePrivate(encoded), password, chain);
        var factory = KeyManagerFactory.getInstance(KeyManagerFactory.getDefaultAlgorithm());
        factory.init(store, password);
        return factory.getKeyManagers();
    }

    private static Certificate[] certificates(String pem)
            throws IOException, GeneralSecurityException {
        var factory = CertificateFactory.getInstance("X.509");
        var found = new ArrayList<Certificate>();
        for (byte[] block : blocks(pem, "CERTIFICATE")) {
            found.add(factory.generateCertificate(new ByteArrayInputStream(block)));
        }
        return found.toArray(Certificate[]::new);
    }

    /** Refuses a file that ends within a block, because it is probably being written. */
    private static List<byte[]> blocks(String pem, String label) throws IOException {
        String begin = "-----BEGIN " + label + "-----";
        var matcher = Pattern.compile(begin + "([^-]*)(-----END )?").matcher(pem);
        var found = new ArrayList<byte[]>();
        while (matcher.find()) {
            if (matcher.group(2) == null) {
                throw new IOException("the file must contain only complete PEM blocks");
            }
            try {
                found.add(Base64.getMimeDecoder().decode(matcher.group(1)));
            } catch (IllegalArgumentException e) {
                throw new IOException("the file must contain valid base64", e);
            }
        }
        if (found.isEmpty()) {
            throw new IOException("the file must contain " + begin);
        }
        return found;
    }

    private static KeyStore emptyStore() throws IOException, GeneralSecurityException {
        var store = KeyStore.getInstance("PKCS12");
        store.load(null, null);
        return store;
    }
}
