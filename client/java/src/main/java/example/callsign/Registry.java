package example.callsign;

import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.regex.Pattern;

/** The requests for the names and values of one environment. */
record Registry(Transport transport, long envId) {
    static final int LOOKUP_NAMES_MAX = 32; // of 1 KiB each, in a request of at most 32 KiB

    private static final long PAGE_NAMES = 1000;
    // A proxy may have changed "7" to W/"7" or "7-gzip".
    private static final Pattern ETAG = Pattern.compile("(?:W/)?\"(\\d{1,18})(?:-[^\"]*)?\"");

    Entry get(String name, boolean withAddress) {
        Request request = read("/api/registry").query("name", name);
        if (withAddress) {
            request.query("node", "true");
        }
        return transport.send(request, Response::entry);
    }

    /** Returns the entries of those names that are registered. */
    List<Entry> lookUp(List<String> names) {
        Request request = new Request("POST", "/api/lookup").query("env_id", envId);
        return transport.send(request.json(Map.of("names", names)), response -> response.json()
                .list("entries", Object.class).stream()
                .filter(Entry.class::isInstance).map(Entry.class::cast).toList());
    }

    List<Entry> list(String prefix, boolean withAddresses) {
        var entries = new ArrayList<Entry>();
        String cursor = "";
        do {
            Request request = read("/api/registry").query("prefix", prefix);
            request.query("limit", PAGE_NAMES);
            if (withAddresses) {
                request.query("node", "true");
            }
            if (!cursor.isEmpty()) {
                request.query("cursor", cursor);
            }
            cursor = transport.send(request, response -> {
                Json page = response.json();
                entries.addAll(page.list("entries", Entry.class));
                return page.text("next");
            });
        } while (!cursor.isEmpty());
        return Collections.unmodifiableList(entries);
    }

    Entry put(String name, long nodeId, long processId, Condition condition) {
        return put(name, nodeId, processId, condition, 0);
    }

    Entry put(String name, long nodeId, long processId, Condition condition, long incarnation) {
        Request request = write("POST", "/api/registry", condition).incarnation(incarnation);
        request.json(Map.of("name", name, "node_id", nodeId, "process_id", processId));
        return transport.send(request, Response::entry);
    }

    Entry remove(String name, Condition condition) {
        Request request = write("DELETE", "/api/registry", condition).query("name", name);
        return transport.send(request, Response::entry);
    }

    void removeIfHeld(String name, long nodeId, long processId, long incarnation) {
        Request request = write("DELETE", "/api/registry", Condition.NONE).query("name", name);
        request.query("node_id", nodeId).query("process_id", processId).incarnation(incarnation);
        transport.send(request, Response::entry);
    }

    Value getValue(String key) {
        Request request = read("/api/values").query("key", key);
        request.headers.put("Accept-Encoding", "identity");
        return transport.send(request, response -> {
            var tag = ETAG.matcher(response.header("ETag"));
            boolean isPlain = response.header("Content-Encoding").matches("|identity");
            if (!response.isFromReplica() || !isPlain || !tag.matches()) {
                throw new Json.Malformed("the value is encoded, or has no revision");
            }
            return new Value(key, response.body, Long.parseLong(tag.group(1)));
        });
    }

    /** Returns the request that sets a value, or that removes it if `bytes` is null. */
    Request valueChange(String key, byte[] bytes, Condition condition) {
        Request request = write(bytes == null ? "DELETE" : "PUT", "/api/values", condition);
        request.body = bytes == null ? null : bytes.clone(); // a copy may outlast the call
        return request.query("key", key);
    }

    long change(Request valueChange) {
        return transport.send(valueChange, response -> response.json().number("revision"));
    }

    Request read(String path) {
        return new Request("GET", path).query("env_id", envId);
    }

    private Request write(String method, String path, Condition condition) {
        return Request.write(method, path).query("env_id", envId).headers(condition.headers);
    }
}
