#include "peer/peer_hello.h"

#include <string.h>

#include "base/buf.h"

static const char magic[8] = {'C', 'A', 'L', 'L', 'S', 'I', 'G', 'N'};

enum { IDENTITY_HAS_DATA = 1 };

static void get_text(struct cursor *c, char *ret_text, size_t ret_size)
{
    size_t n = cursor_u16(c);
    const uint8_t *bytes = cursor_bytes(c, n);

    if (c->bad || n >= ret_size) {
        c->bad = true;
        return;
    }
    memset(ret_text, 0, ret_size);
    for (size_t i = 0; i < n; i++) {
        ret_text[i] = bytes[i] >= ' ' && bytes[i] < 0x7f ? (char)bytes[i] : '?';
    }
}

/* Whether the whole payload was read without an error. */
static bool is_fully_read(const struct cursor *c)
{
    return !c->bad && cursor_left(c) == 0;
}

void hello_put(struct buf *out, const struct hello *h)
{
    buf_put(out, magic, sizeof magic);
    buf_put_u16(out, h->version_min);
    buf_put_u16(out, h->version_max);
    buf_put_u32(out, 0);
    buf_put(out, h->cluster_id, sizeof h->cluster_id);
    buf_put_u64(out, h->from);
    buf_put_u64(out, h->to);
    buf_put_u64(out, h->member_at);
    buf_put_u64(out, h->life);
    buf_put_text(out, h->http_address);
    buf_put_text(out, h->peer_address);
}

void hello_put_identity(struct buf *out, const struct greeting *g)
{
    static const uint8_t none[COMMAND_IDENTITY_BYTES];

    buf_put_u16(out, (uint16_t)g->level);
    buf_put_u16(out, g->has_data ? IDENTITY_HAS_DATA : 0);
    buf_put_u32(out, 0);
    buf_put(out, g->founded ? g->identity : none, sizeof none);
}

void hello_put_welcome(struct buf *out, const char *http_address)
{
    buf_put_u16(out, HELLO_VERSION);
    buf_put_text(out, http_address);
}

void hello_put_refused(struct buf *out, const char *reason, uint64_t not_member_at)
{
    buf_put_text(out, reason);
    buf_put_u64(out, not_member_at);
}

enum err hello_get(const struct frame *f, struct hello *ret_hello)
{
    struct hello h = {0};
    const uint8_t *bytes;
    struct cursor c;

    cursor_init(&c, f->payload, f->payload_len);
    bytes = cursor_bytes(&c, sizeof magic);
    if (bytes == NULL || memcmp(bytes, magic, sizeof magic) != 0) {
        return ERR_MALFORMED;
    }
    h.version_min = cursor_u16(&c);
    h.version_max = cursor_u16(&c);
    if (cursor_u32(&c) != 0) {
        return ERR_MALFORMED;
    }
    bytes = cursor_bytes(&c, sizeof h.cluster_id);
    if (bytes == NULL) {
        return ERR_MALFORMED;
    }
    memcpy(h.cluster_id, bytes, sizeof h.cluster_id);
    h.from = cursor_u64(&c);
    h.to = cursor_u64(&c);
    h.member_at = cursor_u64(&c);
    h.life = cursor_u64(&c);
    get_text(&c, h.http_address, sizeof h.http_address);
    get_text(&c, h.peer_address, sizeof h.peer_address);
    if (!is_fully_read(&c)) {
        return ERR_MALFORMED;
    }
    *ret_hello = h;
    return ERR_OK;
}

enum err hello_get_identity(const struct frame *f, struct greeting *ret_greeting)
{
    static const uint8_t none[COMMAND_IDENTITY_BYTES];
    struct greeting g = {0};
    const uint8_t *identity;
    struct cursor c;

    cursor_init(&c, f->payload, f->payload_len);
    g.level = cursor_u16(&c);
    g.has_data = (cursor_u16(&c) & IDENTITY_HAS_DATA) != 0;
    (void)cursor_u32(&c);
    identity = cursor_bytes(&c, sizeof g.identity);
    if (identity == NULL || g.level <= HELLO_VERSION) {
        return ERR_MALFORMED;
    }
    memcpy(g.identity, identity, sizeof g.identity);
    g.founded = memcmp(identity, none, sizeof none) != 0;
    *ret_greeting = g;
    return ERR_OK;
}

enum err hello_get_welcome(const struct frame *f, char ret_http_address[PEER_ADDRESS_MAX])
{
    char text[PEER_ADDRESS_MAX];
    struct cursor c;

    cursor_init(&c, f->payload, f->payload_len);
    if (cursor_u16(&c) != HELLO_VERSION) {
        return ERR_MALFORMED;
    }
    get_text(&c, text, sizeof text);
    if (!is_fully_read(&c)) {
        return ERR_MALFORMED;
    }
    memcpy(ret_http_address, text, sizeof text);
    return ERR_OK;
}

enum err hello_get_refused(const struct frame *f, struct hello_refusal *ret_refusal)
{
    struct hello_refusal r;
    struct cursor c;

    cursor_init(&c, f->payload, f->payload_len);
    get_text(&c, r.reason, sizeof r.reason);
    r.not_member_at = cursor_u64(&c);
    if (!is_fully_read(&c)) {
        return ERR_MALFORMED;
    }
    *ret_refusal = r;
    return ERR_OK;
}

enum link_fault hello_fault_of(const char *reason)
{
    static const struct {
        const char *reason;
        enum link_fault fault;
    } refusals[] = {
        {HELLO_MISSING, LINK_FAULT_TLS_MISMATCH},
        {HELLO_CERTIFICATE_ID, LINK_FAULT_CERTIFICATE_ID},
        {HELLO_NO_VERSION, LINK_FAULT_OTHER},
        {HELLO_OTHER_CLUSTER_ID, LINK_FAULT_OTHER_CLUSTER_ID},
        {HELLO_OTHER_ID, LINK_FAULT_OTHER_ID},
        {HELLO_SAME_ID, LINK_FAULT_SAME_ID},
        {HELLO_NOT_A_MEMBER, LINK_FAULT_NOT_A_MEMBER},
        {HELLO_ID_IN_USE, LINK_FAULT_ID_IN_USE},
        {GREETING_OTHER_IDENTITY, LINK_FAULT_OTHER_IDENTITY},
        {GREETING_TOO_OLD, LINK_FAULT_TOO_OLD},
        {GREETING_FOREIGN_DATA, LINK_FAULT_FOREIGN_DATA},
    };

    for (size_t i = 0; i < sizeof refusals / sizeof refusals[0]; i++) {
        if (strcmp(reason, refusals[i].reason) == 0) {
            return refusals[i].fault;
        }
    }
    return LINK_FAULT_NONE;
}
