#include "peer/peer_link.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/check.h"
#include "base/mem.h"
#include "peer/peer.h"
#include "peer/peer_tls.h"

enum {
    READ_BYTES = 64 << 10,   /* bytes read in one call */
    GREET_BYTES = 4 << 10,   /* bytes read in one call during a TLS handshake */
    KEEP_BYTES = 1 << 20,    /* larger buffers are freed when they are empty */
    EARLY_BYTES = 256 << 10, /* a queue this long is sent before the loop iteration ends */
    /* The most bytes that libuv gets in one write. It reports only complete writes, and only those
     * make room in the queue. */
    PIECE_BYTES = 512 << 10,
    USER_TIMEOUT_MS = 3000, /* how long data may stay unacknowledged */
    KEEPALIVE_S = 5,
};

struct peer_link *peer_link_new(uv_loop_t *loop, const struct peer_link_events *events,
                                const struct peer_link_limits *limits)
{
    struct peer_link *l = mem_zalloc(1, sizeof *l);
    int rv;

    list_init(&l->list);
    rv = uv_tcp_init(loop, &l->tcp);
    CHECK(rv == 0);
    l->tcp.data = l;
    l->write.data = l;
    l->events = events;
    l->limits = *limits;
    buf_init(&l->out, limits->queue_max);
    buf_init(&l->written, limits->queue_max);
    return l;
}

void peer_link_secure(struct peer_link *l, struct peertls_session *session)
{
    CHECK(!l->begun && l->tls == NULL);
    l->tls = session;
    buf_init(&l->sealed, peertls_out(session)->max);
}

void peer_link_admit(struct peer_link *l, size_t payload_max)
{
    l->limits.payload_max = payload_max;
}

static uint64_t now(const struct peer_link *l)
{
    return uv_now(l->tcp.loop);
}

/* --- Closing ---------------------------------------------------------------- */

static void on_closed(uv_handle_t *handle)
{
    struct peer_link *l = handle->data;

    l->events->closed(l);
    buf_fini(&l->out);
    buf_fini(&l->written);
    buf_fini(&l->sealed);
    peertls_close(l->tls);
    free(l->raw);
    free(l->in);
    free(l->kept);
    free(l);
}

static void close_with_fault(struct peer_link *l, enum link_fault fault, const char *why)
{
    if (l == NULL || l->closing) {
        return;
    }
    l->closing = true;
    l->why = why;
    l->fault = fault;
    uv_close((uv_handle_t *)&l->tcp, on_closed);
}

void peer_link_close(struct peer_link *l, const char *why)
{
    close_with_fault(l, LINK_FAULT_OTHER, why);
}

/* --- Writing ------------------------------------------------------------------ */

/* Bytes count as queued until the kernel has taken them. */
size_t peer_link_queued(const struct peer_link *l)
{
    size_t unsent = l->written.len - l->written_from;

    return l->out.len + unsent + uv_stream_get_write_queue_size((const uv_stream_t *)&l->tcp);
}

static void note_written(struct peer_link *l, size_t n)
{
    l->sent_ms = now(l);
    if (l->bytes_out != NULL) {
        *l->bytes_out += n;
    }
}

/* Empties a buffer whose bytes were sent; a large one is freed. */
static void recycle(struct buf *b)
{
    size_t max = b->max;

    if (b->capacity > KEEP_BYTES) {
        buf_fini(b);
        buf_init(b, max);
    }
    buf_reset(b);
}

/* Returns how many bytes of `written` are left to send. If it is used up, the frames in `out` are
 * moved to it first. */
static size_t bytes_to_write(struct peer_link *l)
{
    if (l->written_from == l->written.len && l->out.len > 0) {
        struct buf sent = l->written;

        recycle(&sent);
        l->written = l->out;
        l->written_from = 0;
        l->out = sent;
    }
    return l->written.len - l->written_from;
}

static void on_written(uv_write_t *write, int status);

/* Writes what the kernel takes immediately and gives libuv at most `piece_max` bytes of the rest,
 * which must not change until on_written. Returns the sum of both. */
static size_t write_bytes(struct peer_link *l, uint8_t *bytes, size_t n, size_t piece_max)
{
    uv_buf_t b = uv_buf_init((char *)bytes, (unsigned)n);
    int rv = uv_try_write((uv_stream_t *)&l->tcp, &b, 1);
    size_t taken = (size_t)MAX(rv, 0);

    if (taken > 0) {
        note_written(l, taken);
    }
    if (taken == n) {
        return n;
    }
    if (rv >= 0 || rv == UV_EAGAIN) {
        l->piece = MIN(n - taken, piece_max);
        b = uv_buf_init((char *)bytes + taken, (unsigned)l->piece);
        rv = uv_write(&l->write, (uv_stream_t *)&l->tcp, &b, 1, on_written);
    }
    if (rv != 0) {
        peer_link_close(l, uv_strerror(rv));
        return taken;
    }
    l->writing = true;
    return taken + l->piece;
}

/* Whether frames may be sent. */
static bool is_open(const struct peer_link *l)
{
    return l->begun && !l->closing && (l->tls == NULL || peertls_is_up(l->tls));
}

/* Encrypts the next piece of the queued frames into l->sealed, after any pending messages of TLS
 * itself. */
static void seal(struct peer_link *l)
{
    struct buf sent = l->sealed;
    size_t n;

    if (is_open(l)) {
        n = bytes_to_write(l);
        n = MIN(n, PIECE_BYTES);
        if (n > 0 && peertls_write(l->tls, l->written.data + l->written_from, n) != ERR_OK) {
            close_with_fault(l, peertls_fault(l->tls), peertls_why(l->tls));
        }
        l->written_from += n;
    }
    recycle(&sent);
    l->sealed = *peertls_out(l->tls);
    *peertls_out(l->tls) = sent;
}

/* Sends as much as possible now. Calls no event, as peer_link_send() uses it too. */
static void push(struct peer_link *l)
{
    size_t n;

    if (l->writing || l->closing || !l->begun) {
        return;
    }
    if (l->tls == NULL) {
        n = bytes_to_write(l);
        if (n > 0) {
            l->written_from += write_bytes(l, l->written.data + l->written_from, n, PIECE_BYTES);
        }
        return;
    }
    while (!l->writing && !l->closing) {
        seal(l);
        if (l->sealed.len == 0 || l->closing) {
            return;
        }
        (void)write_bytes(l, l->sealed.data, l->sealed.len, l->sealed.len);
    }
}

static void on_written(uv_write_t *write, int status)
{
    struct peer_link *l = write->data;

    l->writing = false;
    if (status < 0) {
        peer_link_close(l, uv_strerror(status));
        return;
    }
    note_written(l, l->piece);
    peer_link_flush(l);
}

void peer_link_finish(struct peer_link *l, const char *why)
{
    if (l == NULL) {
        return;
    }
    push(l);
    if (l->tls != NULL && !l->closing) {
        peertls_bye(l->tls);
        push(l);
    }
    peer_link_close(l, why);
}

void peer_link_flush(struct peer_link *l)
{
    if (l == NULL) {
        return;
    }
    push(l);
}

bool peer_link_has_more(const struct peer_link *l)
{
    return is_open(l) && !l->writing && l->out.len != 0;
}

enum err peer_link_send(struct peer_link *l, const struct frame *f)
{
    size_t queued;

    if (l->closing) {
        return ERR_AGAIN;
    }
    queued = peer_link_queued(l) + FRAME_HEADER_BYTES + f->payload_len;
    if (queued > l->limits.queue_max) {
        return ERR_OVERLOADED;
    }
    frame_encode(&l->out, f);
    CHECK(!l->out.overflow);
    if (l->out.len >= EARLY_BYTES) {
        push(l);
    }
    return ERR_OK;
}

/* --- Reading -------------------------------------------------------------------- */

/* Returns how many bytes to read in one call. A small frame limit lowers this number. */
static size_t read_bytes(const struct peer_link *l)
{
    size_t frame_max = FRAME_HEADER_BYTES + l->limits.payload_max;

    return MIN(frame_max, READ_BYTES);
}

static void reserve(struct peer_link *l)
{
    if (l->in_capacity - l->in_len < read_bytes(l) / 2) {
        l->in_capacity = l->in_len + read_bytes(l);
        l->in = mem_resize(l->in, l->in_capacity, 1);
    }
}

static void on_alloc(uv_handle_t *handle, size_t suggested, uv_buf_t *ret_buf)
{
    struct peer_link *l = handle->data;
    size_t n;

    (void)suggested;
    if (l->tls == NULL) {
        reserve(l);
        *ret_buf = uv_buf_init((char *)l->in + l->in_len, (unsigned)(l->in_capacity - l->in_len));
        return;
    }
    n = peertls_is_up(l->tls) ? READ_BYTES : GREET_BYTES;
    if (l->raw_capacity != n) {
        l->raw = mem_resize(l->raw, n, 1);
        l->raw_capacity = n;
    }
    *ret_buf = uv_buf_init((char *)l->raw, (unsigned)n);
}

/* Makes room for the whole frame that has begun to arrive, so that it is read in few pieces. take()
 * has checked its length. */
static void make_room(struct peer_link *l)
{
    size_t total;

    if (l->in_len < FRAME_HEADER_BYTES) {
        return;
    }
    total = frame_claimed_bytes(l->in);
    if (total > l->in_capacity) {
        l->in_capacity = total + read_bytes(l);
        l->in = mem_resize(l->in, l->in_capacity, 1);
    }
}

static void consume(struct peer_link *l, size_t used)
{
    l->in_len -= used;
    if (l->in_len != 0) {
        memmove(l->in, l->in + used, l->in_len);
    } else if (l->in_capacity > KEEP_BYTES) {
        free(l->in);
        l->in = NULL;
        l->in_capacity = 0;
    }
}

static enum err take(const struct peer_link *l, size_t at, struct frame *ret_frame,
                     size_t *ret_used)
{
    size_t n = l->in_len - at;

    if (n >= FRAME_LENGTH_BYTES &&
        frame_claimed_bytes(l->in + at) > FRAME_HEADER_BYTES + l->limits.payload_max) {
        return ERR_MALFORMED;
    }
    return frame_decode(l->in + at, n, ret_frame, ret_used);
}

static void decode(struct peer_link *l)
{
    size_t at = 0, used;
    struct frame f;
    enum err e = ERR_OK;

    while (!l->closing && at < l->in_len) {
        e = take(l, at, &f, &used);
        if (e != ERR_OK) {
            break;
        }
        at += used;
        l->events->frame(l, &f);
    }
    if (l->closing) {
        return;
    }
    if (e == ERR_MALFORMED) {
        peer_link_close(l, "a frame is malformed or too long");
        return;
    }
    if (at != 0) {
        consume(l, at);
    }
    make_room(l);
}

/* Continues the handshake. Sends its messages immediately, including a final alert, and then the
 * queued frames. */
static void shake_hands(struct peer_link *l)
{
    enum err e = peertls_handshake(l->tls);

    push(l);
    if (e == ERR_MALFORMED) {
        close_with_fault(l, peertls_fault(l->tls), peertls_why(l->tls));
    }
}

/* Decrypts received bytes and decodes their frames. */
static void open_sealed(struct peer_link *l)
{
    enum err e = ERR_OK;
    size_t n;

    if (!peertls_is_up(l->tls)) {
        shake_hands(l);
    }
    while (e == ERR_OK && is_open(l)) {
        reserve(l);
        e = peertls_read(l->tls, l->in + l->in_len, l->in_capacity - l->in_len, &n);
        if (e == ERR_OK) {
            l->in_len += n;
            decode(l);
        }
    }
    if (e == ERR_MALFORMED) {
        close_with_fault(l, peertls_fault(l->tls), peertls_why(l->tls));
    } else if (peertls_out(l->tls)->len > 0) {
        push(l); /* TLS has its own message to send, for example a change of keys */
    }
}

static void on_read(uv_stream_t *stream, ssize_t n, const uv_buf_t *b)
{
    struct peer_link *l = stream->data;

    (void)b;
    if (n == 0) {
        return;
    }
    if (n == UV_EOF) {
        close_with_fault(l, LINK_FAULT_CLOSED, "closed by the other side");
        return;
    }
    if (n < 0) {
        peer_link_close(l, uv_strerror((int)n));
        return;
    }
    l->heard_ms = now(l);
    if (l->bytes_in != NULL) {
        *l->bytes_in += (size_t)n;
    }
    if (l->tls != NULL) {
        peertls_feed(l->tls, l->raw, (size_t)n);
        open_sealed(l);
        return;
    }
    l->in_len += (size_t)n;
    decode(l);
}

void peer_link_begin(struct peer_link *l)
{
    unsigned timeout_ms = USER_TIMEOUT_MS;
    uv_os_fd_t fd;

    l->begun = true;
    l->heard_ms = now(l);
    l->sent_ms = now(l);
    /* These options are not needed for correctness. Without them only the pings detect a dead
     * connection. */
    (void)uv_tcp_nodelay(&l->tcp, 1);
    (void)uv_tcp_keepalive(&l->tcp, 1, KEEPALIVE_S);
    if (uv_fileno((uv_handle_t *)&l->tcp, &fd) == 0) {
        (void)setsockopt(fd, IPPROTO_TCP, TCP_USER_TIMEOUT, &timeout_ms, sizeof timeout_ms);
    }
    if (uv_read_start((uv_stream_t *)&l->tcp, on_alloc, on_read) != 0) {
        peer_link_close(l, "reading failed");
    } else if (l->tls != NULL) {
        shake_hands(l);
    }
}
