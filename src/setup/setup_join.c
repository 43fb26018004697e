/* POST /api/cluster/join: the request of a host that joins, and its response. */
#include <inttypes.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>

#include "base/clock.h"
#include "base/hex.h"
#include "daemon/replica.h"
#include "http/json.h"
#include "setup/setup_internal.h"

enum {
    PATIENCE_MS = 60000, /* while the cluster has no leader, or changes its members */
    PAUSE_MS = 250,
    REQUEST_BYTES_MAX = 8 << 10,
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

enum { HAS_WELCOME = 15, HAS_MESSAGE = 16 };

/* False: it is too long, or not printable ASCII. */
static bool copy_text(const struct json_text *text, char *to, size_t size)
{
    size_t len = 0;
    bool is_valid = json_text_copy(text, to, size - 1, &len);

    for (size_t i = 0; is_valid && i < len; i++) {
        is_valid = to[i] >= ' ' && to[i] <= '~';
    }
    to[is_valid ? len : 0] = '\0';
    return is_valid;
}

static bool read_welcome(const struct setup_body *body, struct setup_welcome *w)
{
    char digits[2 * VAULT_VALUE_MAX + 1];
    uint8_t bytes[VAULT_VALUE_MAX];

    w->lifetime_s = body->lifetime_s;
    return copy_text(&body->ca, digits, sizeof digits) && strlen(digits) % 2 == 0 &&
           hex_parse(digits, strlen(digits) / 2, bytes) &&
           ca_decode(bytes, strlen(digits) / 2, &w->ca) &&
           copy_text(&body->cluster_id, w->cluster_id, sizeof w->cluster_id) &&
           copy_text(&body->join, w->join, sizeof w->join) && w->join[0] != '\0';
}

/* The request is of HTTP/1.0, so the body has no chunks. If it is cut, it is not JSON. */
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
        memcmp(bytes, start, strlen("HTTP/1.")) != 0 ||
        !decimal_parse(bytes + strlen("HTTP/1.x "), 3, &status) ||
        json_read(end + 4, n - (size_t)(end + 4 - bytes), &schema, &body, &result) != ERR_OK) {
        return 0;
    }
    if (status == 200) {
        return (result.seen & HAS_WELCOME) == HAS_WELCOME && read_welcome(&body, ret_welcome) ? 200
                                                                                              : 0;
    }
    return (result.seen & HAS_MESSAGE) != 0 && copy_text(&body.message, ret_why, SETUP_WHY_MAX)
               ? (int)status
               : 0;
}

static void put_request(const struct setup *s, const char *address, struct buf *out)
{
    char key[2 * SETUP_SEED_BYTES + 1];
    uint8_t number[SETUP_SEED_BYTES];
    struct buf body;

    setup_derive(s, "host", number);
    hex_format(number, sizeof number, key);
    buf_init(&body, REQUEST_BYTES_MAX);
    buf_printf(&body, "{\"id\":%" PRIu64 ",\"peer_address\":\"%s\",\"http_address\":\"%s\"}",
               s->invitation.id, s->peer, s->http);
    buf_printf(
        out,
        "POST /api/cluster/join HTTP/1.0\r\nHost: %s\r\nAuthorization: Bearer %s\r\n"
        "Idempotency-Key: %s\r\nContent-Type: application/json\r\nContent-Length: %zu\r\n\r\n",
        address, s->text, key, body.len);
    buf_put(out, body.data, body.len);
    buf_fini(&body);
}

/* Returns the status; 504 if the outcome is unknown, 0 if nothing was sent. */
static int ask_member(struct setup *s, const char *address)
{
    struct buf request, response;
    enum setup_outcome outcome;
    int status = 0;

    buf_init(&request, REQUEST_BYTES_MAX);
    buf_init(&response, SETUP_RESPONSE_MAX);
    put_request(s, address, &request);
    outcome = setup_request(s, address, &request, &response);
    if (outcome == SETUP_RESPONDED) {
        status =
            setup_read_response((const char *)response.data, response.len, &s->welcome, s->why);
    }
    buf_fini(&request);
    buf_fini(&response);
    return status == 0 && outcome != SETUP_NOT_SENT ? 504 : status;
}

bool setup_join(struct setup *s)
{
    const uint64_t end_ms = clock_now_ms() + PATIENCE_MS;
    char last[SETUP_WHY_MAX] = ""; /* the reason of a member that was reached */
    bool is_reached;

    s->status = REPLICA_EXIT_BROKEN;
    do {
        is_reached = false;
        for (unsigned i = 0; i < s->invitation.count; i++) {
            const int status = ask_member(s, s->invitation.addresses[i]);

            if (status != 0 && status < 500) {
                s->status = REPLICA_EXIT_CONFIG;
                return status == 200;
            }
            if (status != 0) {
                is_reached = true;
                memcpy(last, s->why, sizeof last);
            }
        }
    } while (is_reached && clock_now_ms() < end_ms && poll(NULL, 0, PAUSE_MS) == 0);
    if (last[0] == '\0') {
        return false;
    }
    s->status = REPLICA_EXIT_BROKEN;
    return setup_fail(s, "the join is not complete; repeat the command: %s", last);
}
