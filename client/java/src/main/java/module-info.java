/** A client for callsign, a replicated process registry. Begin with {@code Client}. */
module example.callsign {
    requires java.net.http;
    requires tools.jackson.core;

    exports example.callsign;
}
