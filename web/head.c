#include "web/head.h"

#include <string.h>
#include <strings.h>

#include "base/decimal.h"
#include "base/hex.h"
#include "web/condition.h"
#include "web/position.h"

static void refuse(struct head *h, enum err err, const char *detail)
{
    if (h->err == ERR_OK) {
        h->err = err;
        h->detail = detail;
    }
}

static void refuse_broken(struct head *h, enum err err, const char *detail)
{
    h->broken = true;
    refuse(h, err, detail);
}

/* Whether `name` has only the characters allowed in a header name (RFC 9110, 5.6.2). libmicrohttpd
 * accepts others, such as a space before the colon, and then does not recognize the header. */
static bool is_token(const char *name)
{
    const char *at = name;

    for (; *at != '\0'; at++) {
        unsigned char c = (unsigned char)*at;
        bool alnum = (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9');

        if (!alnum && strchr("!#$%&'*+-.^_`|~", c) == NULL) {
            return false;
        }
    }
    return at != name;
}

static bool is_field_value(const char *value)
{
    for (; *value != '\0'; value++) {
        unsigned char c = (unsigned char)*value;

        if ((c < 0x20 && c != '\t') || c == 0x7f) {
            return false;
        }
    }
    return true;
}

static void add_length(struct head *h, const char *value)
{
    size_t len = strlen(value);

    if (h->has_length) {
        refuse_broken(h, ERR_BAD_HEADER, "Content-Length appears twice");
        return;
    }
    h->has_length = true;
    /* Leading zeros are allowed in a length (RFC 9110, 8.6). */
    while (len > 1 && *value == '0') {
        value++;
        len--;
    }
    if (len == 0 || strspn(value, "0123456789") < len) {
        refuse_broken(h, ERR_BAD_HEADER, "Content-Length is not a number");
    } else if (!decimal_parse(value, len, &h->content_length)) {
        refuse_broken(h, ERR_BODY_TOO_LARGE, "Content-Length must be less than 2^64");
    }
}

static void add_transfer_encoding(struct head *h, const char *value)
{
    if (h->chunked) {
        refuse_broken(h, ERR_BAD_HEADER, "Transfer-Encoding appears twice");
    } else if (strcasecmp(value, "chunked") != 0) {
        refuse_broken(h, ERR_NOT_IMPLEMENTED, "the only transfer coding known is chunked");
    }
    h->chunked = true;
}

static void add_once(struct head *h, const char **slot, const char *value, const char *detail)
{
    if (*slot != NULL) {
        refuse(h, ERR_BAD_HEADER, detail);
    }
    *slot = value;
}

/* Adds a line of If-None-Match. A list may be spread over several lines (RFC 9110, 5.3). */
static void add_tags(struct head *h, const char *value)
{
    if (h->if_none_match == NULL) {
        h->if_none_match = value;
    } else if (h->more_tags_count < HEAD_MORE_TAGS_MAX) {
        h->more_tags[h->more_tags_count++] = value;
    } else {
        refuse(h, ERR_BAD_HEADER, "If-None-Match has more than 8 lines");
    }
}

/* Remembers conditions other than If-Match and If-None-Match. */
static void add_condition(struct head *h, const char *name)
{
    if (strcasecmp(name, "If-Modified-Since") == 0) {
        h->if_modified_since = name;
    } else if (strcasecmp(name, "If-Unmodified-Since") == 0) {
        h->if_unmodified_since = name;
    } else {
        h->if_other = name;
    }
}

/* Whether the value is a valid request id. An invalid one is ignored, and the request is not
 * refused. */
static bool is_request_id(const char *value)
{
    size_t len = strlen(value);

    for (size_t i = 0; i < len; i++) {
        if (value[i] <= 0x20 || value[i] >= 0x7f) {
            return false;
        }
    }
    return len >= 1 && len <= HEAD_REQUEST_ID_MAX;
}

static void add_sequence(struct head *h, const char *value)
{
    const bool is_first = h->sequence == 0;
    const bool is_number = decimal_parse(value, head_value_len(value), &h->sequence);

    if (!is_first || !is_number || h->sequence == 0 || h->sequence > HEAD_SEQUENCE_MAX) {
        refuse(h, ERR_BAD_HEADER, "Callsign-Sequence must be one number from 1 to 2^53 - 1");
    }
}

static bool parse_writer(const char *value, struct head_writer *ret_writer)
{
    const char *end = value + head_value_len(value);
    const char *number = memchr(value, ' ', (size_t)(end - value));
    const char *floor = memrchr(value, ' ', (size_t)(end - value));
    struct head_writer w;

    if (number == floor || !hex_parse_u64(value, (size_t)(number - value), &w.id)) {
        return false;
    }
    if (!decimal_parse(number + 1, (size_t)(floor - number - 1), &w.number) ||
        !decimal_parse(floor + 1, (size_t)(end - floor - 1), &w.floor)) {
        return false;
    }
    if (w.id == 0 || w.number == 0 || w.number < w.floor || w.number > HEAD_SEQUENCE_MAX) {
        return false;
    }
    *ret_writer = w;
    return true;
}

static void add_writer(struct head *h, const char *value)
{
    if (h->writer.id != 0 || !parse_writer(value, &h->writer)) {
        refuse(h, ERR_BAD_HEADER,
               "Callsign-Writer must be an id of 16 hex digits, a number from 1 to 2^53 - 1, and a "
               "floor that is not above the number, with one space between them");
    }
}

#define OWN_PREFIX "Callsign-"

static void add_own(struct head *h, const char *name, const char *value)
{
    if (strcasecmp(name, "Callsign-Mark") == 0) {
        if (h->mark != 0 || !position_parse_mark(value, head_value_len(value), &h->mark)) {
            refuse(h, ERR_BAD_HEADER,
                   "Callsign-Mark must be one history mark, from an event or a response");
        }
    } else if (strcasecmp(name, "Callsign-Sequence") == 0) {
        add_sequence(h, value);
    } else if (strcasecmp(name, "Callsign-Writer") == 0) {
        add_writer(h, value);
    } else if (strcasecmp(name, "Callsign-Checkpoints") == 0) {
        h->has_checkpoints = true;
    } else if (strcasecmp(name, "Callsign-Members") == 0) {
        h->asks_members = true;
        (void)hex_parse_u64(value, head_value_len(value), &h->members_version);
    } else if (strcasecmp(name, "Callsign-Cluster") == 0) {
        if (h->cluster != NULL) {
            refuse(h, ERR_BAD_HEADER, "Callsign-Cluster must be sent only once");
        }
        h->cluster = value;
    } else if (strcasecmp(name, "Callsign-Ping") == 0) {
        h->wants_pings = true;
    } else if (strcasecmp(name, "Callsign-Names-Only") == 0) {
        h->names_only = true;
    } else if (strcasecmp(name, "Callsign-Keys-Only") == 0) {
        h->keys_only = true;
    } else if (strcasecmp(name, "Callsign-Outcome") == 0) {
        h->outcome = value;
    } else if (strcasecmp(name, "Callsign-Reason") == 0) {
        h->reason = value;
    } else if (strcasecmp(name, "Callsign-Duration-Ms") == 0) {
        h->duration_ms = value;
    } else if (strcasecmp(name, "Callsign-Worked-Ms") == 0) {
        h->worked_ms = value;
    } else if (strcasecmp(name, "Callsign-Role") == 0) {
        h->role = value;
    } else if (strcasecmp(name, "Callsign-Start") == 0) {
        h->start = value;
    }
}

/* Returns the next comma or semicolon of Accept that is not in a quoted string, or the end. */
static const char *find_separator(const char *at)
{
    bool is_quoted = false;

    for (; *at != '\0'; at++) {
        if (*at == '"') {
            is_quoted = !is_quoted;
        } else if (is_quoted && *at == '\\' && at[1] != '\0') {
            at++;
        } else if (!is_quoted && (*at == ',' || *at == ';')) {
            break;
        }
    }
    return at;
}

/* Whether the parameter of a media type is a weight, but not one above 0. */
static bool is_zero_weight(const char *parameter)
{
    const char *at = parameter + strspn(parameter, " \t");

    if (strncasecmp(at, "q=", strlen("q=")) != 0) {
        return false;
    }
    at += strlen("q=");
    at += strspn(at, "0.");
    return *at < '1' || *at > '9';
}

/* Whether the text from `at` to the separator `end` is that media type. */
static bool is_media_type(const char *at, const char *end, const char *type)
{
    at += strspn(at, " \t");
    if (strncasecmp(at, type, strlen(type)) != 0) {
        return false;
    }
    at += strlen(type);
    at += strspn(at, " \t");
    return at == end;
}

/* Whether a line of Accept names exactly that media type, with a weight above 0. */
static bool accepts_type(const char *value, const char *type)
{
    for (;;) {
        const char *end = find_separator(value);
        bool is_accepted = is_media_type(value, end, type);

        for (; *end == ';'; end = find_separator(end + 1)) {
            if (is_zero_weight(end + 1)) {
                is_accepted = false;
            }
        }
        if (is_accepted || *end == '\0') {
            return is_accepted;
        }
        value = end + 1;
    }
}

void head_add(struct head *h, const char *name, const char *value)
{
    if (!is_token(name)) {
        refuse_broken(h, ERR_BAD_HEADER, "a header's name holds a byte that no name may hold");
        return;
    }
    if (!is_field_value(value)) {
        refuse_broken(h, ERR_BAD_HEADER, "a header's value holds a control character");
        return;
    }
    if (strcasecmp(name, "Host") == 0) {
        if (h->host != NULL) {
            refuse_broken(h, ERR_BAD_HEADER, "Host appears twice");
        }
        h->host = value;
    } else if (strcasecmp(name, "Origin") == 0) {
        add_once(h, &h->origin, value, "Origin appears twice");
    } else if (strcasecmp(name, "X-Forwarded-Host") == 0) {
        h->forwarded_host = value;
    } else if (strcasecmp(name, "X-Forwarded-Proto") == 0) {
        h->forwarded_proto = value;
    } else if (strcasecmp(name, "X-Lunatic-Node-Name") == 0) {
        h->node_name = value;
    } else if (strcasecmp(name, "Sec-Fetch-Site") == 0) {
        h->fetch_site = value;
    } else if (strcasecmp(name, "Content-Length") == 0) {
        add_length(h, value);
    } else if (strcasecmp(name, "Transfer-Encoding") == 0) {
        add_transfer_encoding(h, value);
    } else if (strcasecmp(name, "Expect") == 0) {
        if (strcasecmp(value, "100-continue") != 0) {
            refuse_broken(h, ERR_EXPECTATION_FAILED, NULL);
        }
        h->expects_continue = true;
    } else if (strcasecmp(name, "Authorization") == 0) {
        add_once(h, &h->authorization, value, "Authorization appears twice");
    } else if (strcasecmp(name, "If-Match") == 0) {
        add_once(h, &h->if_match, value, "If-Match appears twice");
    } else if (strcasecmp(name, "If-None-Match") == 0) {
        add_tags(h, value);
    } else if (strcasecmp(name, "X-Request-Id") == 0) {
        if (h->request_id == NULL && is_request_id(value)) {
            h->request_id = value;
        }
    } else if (strcasecmp(name, "traceparent") == 0) {
        h->traceparent = h->traceparent == NULL ? value : "";
    } else if (strcasecmp(name, "Accept") == 0) {
        h->accepts_events = h->accepts_events || strcasestr(value, "text/event-stream") != NULL;
        h->accepts_raw_page = h->accepts_raw_page || accepts_type(value, HEAD_RAW_PAGE);
    } else if (strcasecmp(name, "Last-Event-ID") == 0) {
        add_once(h, &h->last_event_id, value, "Last-Event-ID appears twice");
    } else if (strcasecmp(name, "Idempotency-Key") == 0) {
        add_once(h, &h->idempotency_key, value, "Idempotency-Key appears twice");
    } else if (condition_is_header(name)) {
        add_condition(h, name);
    } else if (strncasecmp(name, OWN_PREFIX, strlen(OWN_PREFIX)) == 0) {
        add_own(h, name, value);
    }
}

void head_end(struct head *h)
{
    if (h->has_length && h->chunked) {
        refuse_broken(h, ERR_BAD_HEADER, "Content-Length and Transfer-Encoding exclude each other");
    }
    for (unsigned i = 0; i < h->more_tags_count; i++) {
        if (head_is_any(h->if_none_match) || head_is_any(h->more_tags[i])) {
            refuse(h, ERR_BAD_HEADER, "If-None-Match is either * or a list of entity tags");
        }
    }
}

const char *head_unused_condition(const struct head *h)
{
    if (h->if_unmodified_since != NULL && h->if_match == NULL) {
        return h->if_unmodified_since;
    }
    if (h->if_modified_since != NULL && h->if_none_match == NULL) {
        return h->if_modified_since;
    }
    return h->if_other;
}

size_t head_value_len(const char *value)
{
    size_t len = strlen(value);

    while (len > 0 && (value[len - 1] == ' ' || value[len - 1] == '\t')) {
        len--;
    }
    return len;
}

bool head_is_any(const char *value)
{
    return value[0] == '*' && head_value_len(value) == 1;
}

bool head_revision(const char *value, uint64_t *ret_revision)
{
    size_t len = head_value_len(value);

    return len > 2 && value[0] == '"' && value[len - 1] == '"' &&
           decimal_parse(value + 1, len - 2, ret_revision);
}

/* Sets *match if a line of If-None-Match matches. A list may have empty elements (RFC 9110,
 * 5.6.1.2), but needs at least one that is not empty. */
static bool match_line(const char *line, uint64_t revision, bool *match)
{
    static const char space[] = " \t", between[] = " \t,";
    const char *at = line + strspn(line, between);

    if (head_is_any(line + strspn(line, space))) {
        *match = true;
        return true;
    }
    do {
        const char *end;
        uint64_t tag;

        if (strncmp(at, "W/", 2) == 0) {
            at += 2;
        }
        if (*at != '"') {
            return false;
        }
        end = strchr(at + 1, '"');
        if (end == NULL) {
            return false;
        }
        if (decimal_parse(at + 1, (size_t)(end - at - 1), &tag) && tag == revision) {
            *match = true;
        }
        at = end + 1 + strspn(end + 1, space);
        if (*at != ',' && *at != '\0') {
            return false;
        }
        at += strspn(at, between);
    } while (*at != '\0');
    return true;
}

bool head_none_match(const struct head *h, uint64_t revision, bool *ret_match)
{
    bool match = false;

    if (!match_line(h->if_none_match, revision, &match)) {
        return false;
    }
    for (unsigned i = 0; i < h->more_tags_count; i++) {
        if (!match_line(h->more_tags[i], revision, &match)) {
            return false;
        }
    }
    *ret_match = match;
    return true;
}

static bool is_hex(const char *at, size_t n)
{
    return strspn(at, "0123456789abcdef") >= n;
}

static bool is_nonzero_hex(const char *at, size_t n)
{
    return is_hex(at, n) && strspn(at, "0") < n;
}

void head_trace_id(const char *traceparent, char ret_id[HEAD_TRACE_ID_BYTES + 1])
{
    /* The format is version-trace-parent-flags. Later versions may append more after a dash. */
    enum { TRACE_AT = 3, PARENT_AT = 36, FLAGS_AT = 53, LEN = 55 };
    const char *t = traceparent;
    bool has_version, has_trace, has_parent, has_flags, has_valid_end;

    ret_id[0] = '\0';
    if (t == NULL || strlen(t) < LEN) {
        return;
    }
    has_version = is_hex(t, 2) && strncmp(t, "ff", 2) != 0;
    has_trace = t[TRACE_AT - 1] == '-' && is_nonzero_hex(t + TRACE_AT, HEAD_TRACE_ID_BYTES);
    has_parent = t[PARENT_AT - 1] == '-' && is_nonzero_hex(t + PARENT_AT, 16);
    has_flags = t[FLAGS_AT - 1] == '-' && is_hex(t + FLAGS_AT, 2);
    has_valid_end = t[LEN] == '\0' || (strncmp(t, "00", 2) != 0 && t[LEN] == '-');
    if (!has_version || !has_trace || !has_parent || !has_flags || !has_valid_end) {
        return;
    }
    memcpy(ret_id, t + TRACE_AT, HEAD_TRACE_ID_BYTES);
    ret_id[HEAD_TRACE_ID_BYTES] = '\0';
}
