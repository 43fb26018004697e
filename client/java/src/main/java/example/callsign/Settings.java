package example.callsign;

import java.net.InetAddress;
import java.net.URI;
import java.net.URISyntaxException;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Locale;
import java.util.Optional;
import java.util.function.UnaryOperator;
import javax.net.ssl.SSLContext;

/** How to reach one cluster: the options of a builder, completed from the variables. */
record Settings(
        List<URI> endpoints, Followed<String> token, Followed<SSLContext> tls, long timeoutMs) {

    /** Throws IllegalArgumentException if a setting or a file is invalid. */
    static Settings of(Client.Builder options) {
        Variables variables = options.variables;
        boolean isInherited = options.endpoints == null && variables.followsLock();
        UnaryOperator<String> setting = isInherited ? variables::ofLock : variables::get;
        if (options.endpoints == null && !isInherited && !variables.get("PROFILE").isEmpty()) {
            throw new IllegalArgumentException("this client reads no profiles: unset "
                    + "CALLSIGN_PROFILE, and list the replicas in CALLSIGN_ENDPOINTS");
        }
        Path tokenFile = path(options.tokenFile, setting.apply("TOKEN_FILE"));
        Path ca = path(options.ca, setting.apply("CA"));
        Path cert = path(options.cert, setting.apply("CERT"));
        Path key = path(options.key, setting.apply("KEY"));
        if (key != null && cert == null) {
            throw new IllegalArgumentException("a key needs a certificate");
        }

        boolean hasTlsFiles = ca != null || cert != null;
        String list = options.endpoints == null ? setting.apply("ENDPOINTS") : options.endpoints;
        if (options.endpoints == null && list.isEmpty()) {
            list = "127.0.0.1:8101";
        }
        List<URI> endpoints = parseEndpoints(list, hasTlsFiles ? "https" : "http");
        if (!isYes(setting.apply("INSECURE_TOKEN")) && tokenFile != null) {
            endpoints.forEach(Settings::checkProtectsToken);
        }
        boolean needsTls = hasTlsFiles || endpoints.stream().anyMatch(Settings::isSecure);
        return new Settings(endpoints, Credentials.token(tokenFile),
                needsTls ? Credentials.tls(ca, cert, key) : Credentials.noTls(),
                options.timeout.toMillis());
    }

    /** Returns nothing for a host name. */
    static Optional<InetAddress> literalAddress(URI endpoint) {
        try {
            return Optional.of(InetAddress.ofLiteral(endpoint.getHost()));
        } catch (IllegalArgumentException _) {
            return Optional.empty();
        }
    }

    private static Path path(Path option, String variable) {
        return option != null || variable.isEmpty() ? option : Path.of(variable);
    }

    private static boolean isYes(String value) {
        return switch (value.toLowerCase(Locale.ROOT)) {
            case "yes", "true", "on", "1" -> true;
            case "no", "false", "off", "0", "" -> false;
            default -> throw new IllegalArgumentException(
                    "CALLSIGN_INSECURE_TOKEN must be yes or no");
        };
    }

    private static List<URI> parseEndpoints(String list, String scheme) {
        var endpoints = new ArrayList<URI>();
        for (String text : list.replace(',', ' ').strip().split("\\s+")) {
            String url = (text.contains("://") ? text : scheme + "://" + text)
                    .toLowerCase(Locale.ROOT).replaceFirst("/+$", "");
            if (!isOrigin(url)) {
                // The text is not shown, because it may contain a password.
                throw new IllegalArgumentException("endpoint " + (endpoints.size() + 1)
                        + " must have the form http://host:port, without _ in the host");
            }
            endpoints.add(URI.create(url));
        }
        return endpoints.stream().distinct().toList();
    }

    private static boolean isOrigin(String url) {
        try {
            var uri = new URI(url);
            boolean hasOnlyHost = url.matches("https?://(?!\\d+$)[^/?#@]+");
            return hasOnlyHost && uri.getHost() != null && uri.getPort() <= 65_535;
        } catch (URISyntaxException _) {
            return false;
        }
    }

    static boolean isSecure(URI endpoint) {
        return endpoint.getScheme().equals("https");
    }

    private static void checkProtectsToken(URI endpoint) {
        boolean isLoopback = literalAddress(endpoint)
                .map(address -> address.isLoopbackAddress() || address.isAnyLocalAddress())
                .orElse(endpoint.getHost().equals("localhost"));
        if (!isSecure(endpoint) && !isLoopback) {
            throw new IllegalArgumentException(endpoint + " would get the token without "
                    + "encryption: use https, or set CALLSIGN_INSECURE_TOKEN=yes");
        }
    }
}
