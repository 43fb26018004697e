package example.callsign;

import java.io.ByteArrayOutputStream;
import java.math.BigInteger;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import tools.jackson.core.JacksonException;
import tools.jackson.core.JsonGenerator;
import tools.jackson.core.JsonParser;
import tools.jackson.core.JsonToken;
import tools.jackson.core.ObjectReadContext;
import tools.jackson.core.ObjectWriteContext;
import tools.jackson.core.json.JsonFactory;

/**
 * A JSON object of the API, whose integers are unsigned. The objects in the member "entries" are
 * read directly as {@link Entry}, because a list has thousands of them.
 */
record Json(Map<String, Object> members) {
    static final Json EMPTY = new Json(Map.of());

    private static final JsonFactory FACTORY = new JsonFactory();

    /** A response is not what a replica sends. */
    static final class Malformed extends RuntimeException {
        private static final long serialVersionUID = 1;

        Malformed(String problem) {
            super(problem);
        }
    }

    static Json parse(byte[] bytes) {
        try (JsonParser parser = FACTORY.createParser(ObjectReadContext.empty(), bytes)) {
            parser.nextToken();
            return readObject(parser);
        } catch (JacksonException _) {
            throw new Malformed("invalid JSON");
        }
    }

    static Entry parseEntry(byte[] bytes) {
        try (JsonParser parser = FACTORY.createParser(ObjectReadContext.empty(), bytes)) {
            parser.nextToken();
            return readEntry(parser);
        } catch (JacksonException _) {
            throw new Malformed("invalid JSON");
        }
    }

    /** Takes maps, lists, strings and longs. */
    static byte[] encode(Map<String, ?> object) {
        var bytes = new ByteArrayOutputStream(128);
        try (JsonGenerator out = FACTORY.createGenerator(ObjectWriteContext.empty(), bytes)) {
            write(out, object);
        }
        return bytes.toByteArray();
    }

    boolean has(String key) {
        return members.get(key) != null;
    }

    long number(String key) {
        return require(members.get(key), Long.class, key);
    }

    long numberOrZero(String key) {
        return has(key) ? number(key) : 0;
    }

    /** Returns "" if there is no such string. */
    String text(String key) {
        return members.get(key) instanceof String text ? text : "";
    }

    /** Returns EMPTY if there is no such object. */
    Json object(String key) {
        return members.get(key) instanceof Json object ? object : EMPTY;
    }

    /** Returns the items of an array, which must all have that type. */
    <T> List<T> list(String key, Class<T> type) {
        List<?> items = require(members.get(key), List.class, key);
        return items.stream().map(item -> require(item, type, key)).toList();
    }

    private static <T> T require(Object value, Class<T> type, String key) {
        if (!type.isInstance(value)) {
            throw new Malformed("no valid member " + key);
        }
        return type.cast(value);
    }

    private static Json readObject(JsonParser parser) {
        if (!parser.isExpectedStartObjectToken()) {
            throw new Malformed("no JSON object");
        }
        var members = new HashMap<String, Object>();
        for (String key = parser.nextName(); key != null; key = parser.nextName()) {
            parser.nextToken();
            members.put(key, read(parser, key.equals("entries") || key.equals("current")));
        }
        return new Json(members);
    }

    /** A null is read as EMPTY, so that a list can have it. */
    private static Object read(JsonParser parser, boolean hasEntries) {
        return switch (parser.currentToken()) {
            case START_OBJECT -> hasEntries ? readEntry(parser) : readObject(parser);
            case START_ARRAY -> {
                var items = new ArrayList<Object>();
                while (parser.nextToken() != JsonToken.END_ARRAY) {
                    items.add(read(parser, hasEntries));
                }
                yield items;
            }
            case VALUE_NUMBER_INT -> readUnsigned(parser);
            case VALUE_NULL -> EMPTY;
            default -> parser.getString();
        };
    }

    private static Entry readEntry(JsonParser parser) {
        String name = null;
        String address = "";
        long nodeId = 0;
        long processId = 0;
        long revision = 0;
        for (String key = parser.nextName(); key != null; key = parser.nextName()) {
            parser.nextToken();
            switch (key) {
                case "name" -> name = parser.getString();
                case "node_id" -> nodeId = readUnsigned(parser);
                case "process_id" -> processId = readUnsigned(parser);
                case "revision" -> revision = readUnsigned(parser);
                case "node" -> address = read(parser, false) instanceof Json node
                        ? node.text("address") : "";
                default -> parser.skipChildren();
            }
        }
        if (name == null || revision == 0) {
            throw new Malformed("no valid entry");
        }
        return new Entry(name, nodeId, processId, revision, address);
    }

    private static long readUnsigned(JsonParser parser) {
        if (parser.getNumberType() == JsonParser.NumberType.BIG_INTEGER) {
            return parser.getBigIntegerValue().longValue();
        }
        return parser.getLongValue();
    }

    private static void write(JsonGenerator out, Object value) {
        switch (value) {
            case Map<?, ?> object -> {
                out.writeStartObject();
                for (var member : object.entrySet()) {
                    out.writeName((String) member.getKey());
                    write(out, member.getValue());
                }
                out.writeEndObject();
            }
            case List<?> items -> {
                out.writeStartArray();
                items.forEach(item -> write(out, item));
                out.writeEndArray();
            }
            case Long number when number >= 0 -> out.writeNumber(number.longValue());
            case Long number -> out.writeNumber(new BigInteger(Long.toUnsignedString(number)));
            default -> out.writeString(Request.wellFormed((String) value));
        }
    }
}
