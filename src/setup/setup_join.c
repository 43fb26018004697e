/* POST /api/cluster/join: the request of a host that joins, and its response. */
#include <inttypes.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

#include "base/clock.h"
#include "base/hex.h"
#include "daemon/replica.h"
#include "http/json.h"
#include "setup/setup_internal.h"

enum {
    RETRY_FOR_MS = 60000, /* how long to retry while the cluster has no leader or changes members */
    PAUSE_MS = 250,
    REQUEST_BYTES_MAX = 8 << 10,
    DATE_BYTES = 29, /* the length of "Sun, 06 Nov 1994 08:49:37 GMT" */
};

struct setup_body {
    struct json_text ca, cluster_id, join, message;
    uint64_t lifetime_s;
};

static const struct json_member body_members[] = {
    {"ca", JSON_TEXT, offsetof(struct setup_body, ca)},
    {"cluster_id", JSON_TEXT, offsetof(struct setup_body, cluster_id)},
    {"join", JSON_TEXT, offsetof(struct setup_body, join)},
    {"certificate_lifetime_s", JSON_ID, offsetof(struct setup_body, lifetime_s)},
    {"message", JSON_TEXT, offsetof(struct setup_body, message)},
};

/* Bits of json_result.seen, in the order of body_members. */
enum {
    HAS_CA = 1 << 0,
    HAS_CLUSTER_ID = 1 << 1,
    HAS_JOIN = 1 << 2,
    HAS_LIFETIME = 1 << 3,
    HAS_MESSAGE = 1 << 4,
    HAS_WELCOME = HAS_CA | HAS_CLUSTER_ID | HAS_JOIN | HAS_LIFETIME,
};

/* Returns false and leaves `to` empty if the string is too long or not printable ASCII. */
static bool copy_text(const struct json_text *text, char *to, size_t size)
{
    size_t len = 0;
    bool is_valid = json_text_copy(text, to, size - 1, &len);

    for (size_t i = 0; is_valid && i < len; i++) {
        is_valid = to[i] >= ' ' && to[i] <= '~';
    }
    if (!is_valid) {
        len = 0;
    }
    to[len] = '\0';
    return is_valid;
}

static bool read_welcome(const struct setup_body *body, struct setup_welcome *w)
{
    char digits[2 * VAULT_VALUE_MAX + 1];
    uint8_t bytes[VAULT_VALUE_MAX];
    size_t len;

    w->lifetime_s = body->lifetime_s;
    if (!copy_text(&body->ca, digits, sizeof digits)) {
        return false;
    }
    len = strlen(digits);
    if (len % 2 != 0 || !hex_parse(digits, len / 2, bytes)) {
        return false;
    }
    if (!ca_decode(bytes, len / 2, &w->ca)) {
        return false;
    }
    if (!copy_text(&body->cluster_id, w->cluster_id, sizeof w->cluster_id)) {
        return false;
    }
    if (!copy_text(&body->join, w->join, sizeof w->join)) {
        return false;
    }
    return w->join[0] != '\0';
}

/* The request uses HTTP/1.0, so the body is not chunked. A truncated body is invalid JSON. */
int setup_read_response(const char *bytes, size_t n, struct setup_welcome *ret_welcome,
                        char *ret_why)
{
    static const struct json_schema schema = {body_members,
                                              sizeof body_members / sizeof body_members[0]};
    static const char start[] = "HTTP/1.x 200";
    const char *end = memmem(bytes, n, "\r\n\r\n", 4);
    struct json_result result;
    struct setup_body body;
    uint64_t status = 0;

    if (end == NULL || (size_t)(end - bytes) < strlen(start) ||
        memcmp(bytes, start, strlen("HTTP/1.")) != 0) {
        return 0;
    }
    if (!decimal_parse(bytes + strlen("HTTP/1.x "), 3, &status)) {
        return 0;
    }
    if (json_read(end + 4, n - (size_t)(end + 4 - bytes), &schema, &body, &result) != ERR_OK) {
        return 0;
    }
    if (status == 200) {
        if ((result.seen & HAS_WELCOME) == HAS_WELCOME && read_welcome(&body, ret_welcome)) {
            return 200;
        }
        (void)snprintf(ret_why, SETUP_WHY_MAX,
                       "the response lacks the CA or the address of a member: upgrade the cluster");
        return SETUP_UNUSABLE;
    }
    if ((result.seen & HAS_MESSAGE) == 0) {
        return 0;
    }
    if (!copy_text(&body.message, ret_why, SETUP_WHY_MAX)) {
        return 0;
    }
    return (int)status;
}

bool setup_read_date(const char *bytes, size_t n, int64_t *ret_time_s)
{
    static const char name[] = "\r\nDate: ";
    const char *at = memmem(bytes, n, name, strlen(name));
    char text[DATE_BYTES + 1] = "";
    struct tm date = {0};

    if (at == NULL || n - (size_t)(at - bytes) < strlen(name) + DATE_BYTES) {
        return false;
    }
    memcpy(text, at + strlen(name), DATE_BYTES);
    if (strptime(text, "%a, %d %b %Y %H:%M:%S GMT", &date) == NULL) {
        return false;
    }
    *ret_time_s = timegm(&date);
    return true;
}

static void put_host_key(const struct setup *s, struct buf *out)
{
    char key[2 * SETUP_SEED_BYTES + 1];
    uint8_t number[SETUP_SEED_BYTES];

    setup_derive(s, "host", number);
    hex_format(number, sizeof number, key);
    buf_printf(out, "Idempotency-Key: %s\r\n", key);
}

/* A prepared host sends no key, so that no release of the cluster would add it again. */
static void put_request(const struct setup *s, const char *address, struct buf *out)
{
    const uint64_t id = s->is_prepared ? s->existing.id : s->invitation.id;
    struct buf body;

    buf_init(&body, REQUEST_BYTES_MAX);
    buf_printf(&body, "{\"id\":%" PRIu64 ",\"peer_address\":\"%s\",\"http_address\":\"%s\"}", id,
               s->peer, s->http);
    buf_printf(out, "POST /api/cluster/join HTTP/1.0\r\nHost: %s\r\nAuthorization: Bearer %s\r\n",
               address, s->text);
    if (!s->is_prepared) {
        put_host_key(s, out);
    }
    buf_printf(out, "Content-Type: application/json\r\nContent-Length: %zu\r\n\r\n", body.len);
    buf_put(out, body.data, body.len);
    buf_fini(&body);
}

/* Sends the join request to one member. Sets *ret_status if the member responds, and `why`
 * unless the status is 200. */
static enum setup_outcome ask_member(struct setup *s, const char *address, int *ret_status)
{
    struct buf request, response;
    enum setup_outcome outcome;
    int64_t date_s;

    buf_init(&request, REQUEST_BYTES_MAX);
    buf_init(&response, SETUP_RESPONSE_MAX);
    put_request(s, address, &request);
    outcome = setup_request(s, address, &request, &response);
    if (outcome == SETUP_RESPONDED) {
        const char *bytes = (const char *)response.data;

        if (setup_read_date(bytes, response.len, &date_s)) {
            s->clock_ahead_s = time(NULL) - date_s;
        }
        *ret_status = setup_read_response(bytes, response.len, &s->welcome, s->why);
        if (*ret_status == 0) {
            (void)setup_fail(s, "the response of %s is incomplete", address);
            outcome = SETUP_LOST;
        }
    }
    buf_fini(&request);
    buf_fini(&response);
    return outcome;
}

bool setup_is_dismissed(struct setup *s)
{
    for (unsigned i = 0; i < s->invitation.count; i++) {
        int status = 0;

        (void)ask_member(s, s->invitation.addresses[i], &status);
        if (status == 404 || status == 409) {
            return status == 404;
        }
    }
    return false;
}

/* The most informative failure so far. */
struct setup_failure {
    enum setup_outcome outcome;
    char why[SETUP_WHY_MAX];
};

enum setup_round { ROUND_WELCOMED, ROUND_REFUSED, ROUND_BUSY, ROUND_NOT_SENT };

/* Asks each address once, until a response is final. */
static enum setup_round ask_members(struct setup *s, struct setup_failure *best)
{
    enum setup_round round = ROUND_NOT_SENT;

    for (unsigned i = 0; i < s->invitation.count; i++) {
        int status = 0;
        const enum setup_outcome outcome = ask_member(s, s->invitation.addresses[i], &status);

        if (status == 200 || status == SETUP_UNUSABLE) {
            s->membership = SETUP_ADDED;
            return status == 200 ? ROUND_WELCOMED : ROUND_REFUSED;
        }
        if (outcome == SETUP_RESPONDED && status < 500) {
            return ROUND_REFUSED;
        }
        /* A join has several steps, so the member may have been added even after a 503. */
        if (outcome >= SETUP_LOST) {
            s->membership = SETUP_PERHAPS_ADDED;
            round = ROUND_BUSY;
        }
        if (outcome >= best->outcome) {
            best->outcome = outcome;
            memcpy(best->why, s->why, sizeof best->why);
        }
    }
    return round;
}

bool setup_join(struct setup *s)
{
    const uint64_t end_ms = clock_now_ms() + RETRY_FOR_MS;
    struct setup_failure best = {.outcome = SETUP_UNREACHABLE};
    enum setup_round round = ask_members(s, &best);

    while (round == ROUND_BUSY && clock_now_ms() < end_ms) {
        (void)poll(NULL, 0, PAUSE_MS);
        round = ask_members(s, &best);
    }
    if (round == ROUND_WELCOMED || round == ROUND_REFUSED) {
        return round == ROUND_WELCOMED;
    }
    s->status = best.outcome == SETUP_OTHER_CA ? REPLICA_EXIT_CONFIG : REPLICA_EXIT_BROKEN;
    if (best.outcome >= SETUP_LOST) {
        return setup_fail(s, "the join is not complete; repeat the command: %s", best.why);
    }
    if (best.outcome <= SETUP_CLOSED && s->invitation.count > 1) {
        return setup_fail(s, "none of the %u members in the invitation is reachable: %s",
                          s->invitation.count, best.why);
    }
    return setup_fail(s, "%s", best.why);
}
