#include "http/server/conn.h"

#include <linux/tcp.h>
#include <netinet/in.h>
#include <poll.h>
#include <stdlib.h>
#include <sys/param.h>
#include <sys/socket.h>

#include "base/check.h"
#include "base/mem.h"

/* TCP_CLOSE_WAIT of <netinet/tcp.h>, which cannot be included together with <linux/tcp.h>: the
 * client has closed its sending side. */
enum { STATE_CLOSE_WAIT = 8 };

/* A new connection gets this much time to send something before it may be closed to admit
 * others. */
enum { SILENCE_MS = 1000 };

/* A connection counts as a session's for this long after a heartbeat. Leases with rarer heartbeats
 * have enough time to connect again. */
enum { SESSION_MS = 20000 };

/* Fewer connections than this without a complete request are never a flood. libmicrohttpd accepts
 * ten before it reads from any. */
enum { FLOOD_MIN = 32 };

/* Connections that are checked in one iteration. Some cost a system call of about 2 us. */
enum { SWEEP_BATCH = 256 };

/* A connection that has been idle for RESTING_MS is checked only once in RESTING_SWEEPS. */
enum { RESTING_MS = 2000, RESTING_SWEEPS = 4 };

/* Memory is trimmed after this time without a request, so that busy connections keep theirs. */
enum { TRIM_AFTER_MS = 100 };
/* The memory of a long poll is trimmed only after this longer time. A session would otherwise fault
 * its pages in with each heartbeat. */
enum { TRIM_POLL_AFTER_MS = 3000 };

/* A limited connection has QUEUE_BYTES in flight, which take 5 ms at 100 Mbit/s, and what 1 Gbit/s
 * needs for its round trip. Beyond QUEUE_RTT_MAX_US, the kernel would not grant that much. */
enum { QUEUE_BYTES = 64 * 1024, QUEUE_BYTES_PER_US = 125, QUEUE_RTT_MAX_US = 2500 };
/* With fewer segments in flight, as on loopback, TCP waits for delayed acknowledgments. */
enum { QUEUE_SEGMENTS_MIN = 6 };

void conn_table_init(struct conn_table *t, uint32_t request_timeout_ms, uint32_t idle_timeout_ms)
{
    *t = (struct conn_table){
        .request_timeout_ms = request_timeout_ms,
        .idle_timeout_ms = idle_timeout_ms,
    };
    list_init(&t->conns);
    for (unsigned i = 0; i < CONN_PHASE_N; i++) {
        list_init(&t->phases[i]);
    }
}

/* Shuts the socket down. libmicrohttpd notices the end of the stream and closes the connection. */
static void cut(struct conn_table *t, struct conn *c)
{
    conn_enter(t, c, CONN_CUT);
    shutdown(c->fd, SHUT_RDWR);
}

/* Returns the connection that has been in this phase for the longest time, or NULL. */
static struct conn *longest_in(const struct conn_table *t, enum conn_phase phase)
{
    struct list *first = t->phases[phase].next;

    if (first == &t->phases[phase]) {
        return NULL;
    }
    return LIST_ENTRY(first, struct conn, phase_link);
}

/* Returns the pool that a connection in this phase uses, or USAGE_COLUMNS for none. */
static enum usage_column pool_of(enum conn_phase phase)
{
    if (phase == CONN_STREAM || phase == CONN_POLL) {
        return USAGE_STREAMS;
    }
    return phase == CONN_CUT ? USAGE_COLUMNS : USAGE_CONNECTIONS;
}

/* Updates the account for a change of the phase. CONN_CUT stands for a connection outside of it. */
static void charge(struct conn_table *t, struct conn *c, enum conn_phase from, enum conn_phase to)
{
    if (c->account == NULL || pool_of(from) == pool_of(to)) {
        return;
    }
    if (from != CONN_CUT) {
        account_charge(t->accounts, c->account, pool_of(from), -1);
    }
    if (to != CONN_CUT) {
        account_charge(t->accounts, c->account, pool_of(to), 1);
    }
}

/* Takes over the reference to `a`, which may be NULL. */
static void replace_account(struct conn_table *t, struct conn *c, struct account *a)
{
    charge(t, c, c->phase, CONN_CUT);
    account_release(t->accounts, c->account);
    c->account = a;
    charge(t, c, CONN_CUT, c->phase);
}

static unsigned count_open(const struct conn_table *t)
{
    return t->count - t->counts[CONN_CUT];
}

/* Counts the connections that `max` limits. */
static unsigned count_limited(const struct conn_table *t)
{
    return count_open(t) - t->counts[CONN_STREAM] - t->counts[CONN_POLL];
}

static unsigned count_incomplete(const struct conn_table *t)
{
    return t->counts[CONN_SILENT] + t->counts[CONN_REQUEST];
}

static bool is_slow(const struct conn_table *t, const struct conn *c)
{
    if (c->phase == CONN_SILENT && tls_link_has_begun(c->tls)) {
        return false;
    }
    return t->now_ms - c->since_ms > SILENCE_MS;
}

/* Returns the connection to close when the limit is reached, or NULL. */
static struct conn *least_useful(const struct conn_table *t)
{
    const bool is_flood = count_incomplete(t) >= MAX(t->max / 2, (unsigned)FLOOD_MIN);
    struct conn *silent = longest_in(t, CONN_SILENT);
    struct conn *oldest = NULL;

    if (silent != NULL && is_slow(t, silent)) {
        return silent;
    }
    for (enum conn_phase phase = CONN_SILENT; phase <= CONN_REQUEST; phase++) {
        struct conn *c = longest_in(t, phase);
        const bool may_close = c != NULL && (phase == CONN_IDLE || is_flood || is_slow(t, c));

        if (may_close && (oldest == NULL || c->since_ms < oldest->since_ms)) {
            oldest = c;
        }
    }
    return oldest;
}

/* Closes a connection to admit another one. Returns false if `c` is NULL. */
static bool evict(struct conn_table *t, struct conn *c)
{
    if (c == NULL) {
        return false;
    }
    t->pushed_total++;
    cut(t, c);
    return true;
}

void conn_on_notify(void *cls, struct MHD_Connection *connection, void **socket_context,
                    enum MHD_ConnectionNotificationCode code)
{
    struct conn_table *t = cls;
    struct conn *c;

    if (code == MHD_CONNECTION_NOTIFY_STARTED) {
        c = mem_zalloc(1, sizeof(*c));
        c->fd = MHD_get_connection_info(connection, MHD_CONNECTION_INFO_CONNECTION_FD)->connect_fd;
        if (t->tls != NULL) {
            c->tls = tls_link_new(t->tls, connection, c->fd);
        }
        list_init(&c->phase_link);
        if (count_limited(t) >= t->max) {
            (void)evict(t, least_useful(t));
        }
        c->sweep = t->sweep;
        list_push_back(&t->conns, &c->link);
        t->count++;
        t->counts[c->phase]++;
        conn_enter(t, c, CONN_SILENT);
        *socket_context = c;
    } else {
        c = *socket_context;
        /* libmicrohttpd 0.9.75 does not report the end of a request if it runs out of memory for a
         * connection twice in a row. */
        if (c->exchange != NULL) {
            t->lost(c->exchange);
        }
        replace_account(t, c, NULL);
        list_remove(&c->phase_link);
        list_remove(&c->link);
        t->may_accept_again = t->may_accept_again || t->count > t->max;
        t->count--;
        t->counts[c->phase]--;
        tls_link_free(c->tls);
        free(c);
        *socket_context = NULL;
    }
}

struct conn *conn_of(struct MHD_Connection *connection)
{
    const union MHD_ConnectionInfo *info =
        MHD_get_connection_info(connection, MHD_CONNECTION_INFO_SOCKET_CONTEXT);

    CHECK(info != NULL && info->socket_context != NULL);
    return info->socket_context;
}

void conn_forget_memory(struct MHD_Connection *connection)
{
    const union MHD_ConnectionInfo *info =
        MHD_get_connection_info(connection, MHD_CONNECTION_INFO_SOCKET_CONTEXT);
    struct conn *c = info->socket_context;

    if (c != NULL) {
        c->memory.len = 0;
    }
}

void conn_forget_all_memory(struct conn_table *t)
{
    for (struct list *link = t->conns.next; link != &t->conns; link = link->next) {
        struct conn *c = LIST_ENTRY(link, struct conn, link);

        c->memory.bytes = NULL;
        c->memory.len = 0;
    }
}

void conn_enter(struct conn_table *t, struct conn *c, enum conn_phase phase)
{
    if (c->phase == CONN_CUT) {
        return;
    }
    list_remove(&c->phase_link);
    list_push_back(&t->phases[phase], &c->phase_link);
    t->counts[c->phase]--;
    t->counts[phase]++;
    charge(t, c, c->phase, phase);
    c->phase = phase;
    c->since_ms = t->now_ms;
    c->large_ms = 0;
    c->sampled = false;
    c->trimmed = false;
    c->receiving_ms = 0;
}

/* Closes idle connections until one more can be served. Returns false if there are too few. */
static bool free_place(struct conn_table *t)
{
    while (count_limited(t) - count_incomplete(t) >= t->max) {
        if (!evict(t, longest_in(t, CONN_IDLE))) {
            return false;
        }
    }
    return true;
}

void conn_begin_request(struct conn_table *t, struct conn *c)
{
    if (c->phase == CONN_SILENT) {
        c->surplus = !free_place(t);
    }
    conn_enter(t, c, CONN_REQUEST);
}

short conn_poll_hangup(const struct conn *c)
{
    struct pollfd p = {.fd = c->fd, .events = POLLRDHUP};

    if (poll(&p, 1, 0) != 1) {
        return 0;
    }
    return p.revents;
}

void conn_set_client(struct conn_table *t, struct conn *c, const char *client)
{
    replace_account(t, c, account_open(t->accounts, client));
}

unsigned conn_table_capacity(const struct conn_table *t)
{
    return t->max + t->reserve + t->streams_max + t->streams_reserve;
}

void conn_try_reserve(struct conn_table *t, struct conn *c)
{
    /* Sessions beyond the limit have taken the places of streams, and not the reserve. */
    const unsigned limit = MAX(t->max, t->counts[CONN_SESSION]);
    const unsigned served = count_limited(t) - count_incomplete(t);
    const uint64_t own = c->account->usage.counts[USAGE_CONNECTIONS];
    const bool is_modest = served + own <= limit + t->reserve;
    const bool leaves_files = count_open(t) + own <= conn_table_capacity(t);

    c->surplus = !is_modest || !leaves_files;
}

void conn_note_renewal(struct conn_table *t, struct conn *c)
{
    const bool is_session = t->now_ms < c->session_end_ms;
    const unsigned open_max = c->surplus ? t->max + t->streams_max : conn_table_capacity(t);

    if (is_session || count_open(t) <= open_max) {
        c->session_end_ms = t->now_ms + SESSION_MS;
        c->surplus = false;
    }
}

void conn_end_request(struct conn_table *t, struct conn *c)
{
    conn_enter(t, c, t->now_ms < c->session_end_ms ? CONN_SESSION : CONN_IDLE);
    if (!tls_link_flush(c->tls)) {
        cut(t, c);
    }
}

/* Returns false for connections that are not TCP. */
static bool get_tcp_info(int fd, struct tcp_info *ret_info)
{
    socklen_t len = sizeof(*ret_info);

    return getsockopt(fd, IPPROTO_TCP, TCP_INFO, ret_info, &len) == 0 &&
           len >= offsetof(struct tcp_info, tcpi_bytes_received) +
                      sizeof(ret_info->tcpi_bytes_received);
}

void conn_limit_queue(const struct conn *c)
{
    struct tcp_info info = {.tcpi_min_rtt = UINT32_MAX};
    int half; /* the kernel doubles the value */

    if (!get_tcp_info(c->fd, &info) || info.tcpi_min_rtt > QUEUE_RTT_MAX_US ||
        info.tcpi_snd_mss > QUEUE_BYTES / QUEUE_SEGMENTS_MIN) {
        return;
    }
    half = (QUEUE_BYTES + (int)info.tcpi_min_rtt * QUEUE_BYTES_PER_US) / 2;
    (void)setsockopt(c->fd, SOL_SOCKET, SO_SNDBUF, &half, sizeof(half));
}

void conn_set_clock(struct conn_table *t, uint64_t now_ms, uint64_t suspended_ms)
{
    if (clock_note_pause(&t->pause, now_ms, CONN_PAUSE_MS + 1) != 0) {
        t->suspension_ms = suspended_ms - t->suspended_ms;
    }
    t->suspended_ms = suspended_ms;
    t->now_ms = now_ms;
}

/* After the idle timeout, all connections from before the pause have been read or cut. */
bool conn_was_unread(const struct conn_table *t, const struct conn *c, uint32_t most_ms)
{
    uint64_t awake_ms = t->now_ms - t->pause.woken_ms;
    uint64_t unread_ms;
    struct tcp_info info;

    if (t->pause.woken_ms == 0 || awake_ms > t->idle_timeout_ms || !get_tcp_info(c->fd, &info)) {
        return false;
    }
    /* The kernel does not count the time in which the machine was suspended. */
    unread_ms = info.tcpi_last_data_recv;
    if (unread_ms >= awake_ms) {
        unread_ms += t->suspension_ms;
    }
    return unread_ms > most_ms;
}

/* Whether an idle connection receives bytes for too long without a request line, or the client has
 * closed its sending side: libmicrohttpd 0.9.75 overlooks an end of the stream that arrives
 * together with the last bytes. The first check comes one sweep after the phase began, so that busy
 * connections do not cost the system call. */
static bool should_close_idle(struct conn_table *t, struct conn *c)
{
    const bool is_resting = c->sampled && t->now_ms - c->since_ms > RESTING_MS;
    struct tcp_info info;

    if (c->receiving_ms != 0) {
        return t->now_ms - c->receiving_ms > t->request_timeout_ms;
    }
    if (is_resting && (t->sweep + (unsigned)c->fd) % RESTING_SWEEPS != 0) {
        return false;
    }
    if (!get_tcp_info(c->fd, &info)) {
        return false;
    }
    if (!c->sampled) {
        c->sampled = true;
        c->bytes_seen = info.tcpi_bytes_received;
    } else if (info.tcpi_bytes_received != c->bytes_seen) {
        c->receiving_ms = t->now_ms;
    } else if (info.tcpi_state == STATE_CLOSE_WAIT) {
        return true;
    }
    return false;
}

static bool overdue(struct conn_table *t, struct conn *c)
{
    /* Time limits restart after a pause of this process, because data may be waiting unread. */
    uint64_t since_ms = MAX(c->since_ms, t->pause.woken_ms);

    switch (c->phase) {
    case CONN_IDLE:
    case CONN_SESSION:
        return should_close_idle(t, c);
    case CONN_SILENT:
    case CONN_REQUEST:
        return t->now_ms - since_ms > t->request_timeout_ms + c->large_ms;
    case CONN_SENDING:
        return t->now_ms - since_ms > t->idle_timeout_ms + c->large_ms;
    case CONN_BUSY:
    case CONN_STREAM:
    case CONN_POLL:
    case CONN_CUT:
    case CONN_PHASE_N:
        return false;
    }
    return false;
}

/* At its idle timeout, libmicrohttpd frees the memory of a connection one run before it reports
 * that. So memory is trimmed only well before the timeout. */
static void trim_if_quiet(const struct conn_table *t, struct conn *c)
{
    const bool is_quiet =
        c->phase == CONN_IDLE || c->phase == CONN_SESSION || c->phase == CONN_POLL;
    const uint64_t quiet_ms = t->now_ms - c->since_ms;
    const uint64_t after_ms = c->phase == CONN_POLL ? TRIM_POLL_AFTER_MS : TRIM_AFTER_MS;
    const bool is_due = quiet_ms >= after_ms && quiet_ms < t->idle_timeout_ms / 2;

    if (is_quiet && is_due && !c->trimmed) {
        c->trimmed = true;
        conn_memory_trim(&c->memory);
    }
}

static void sweep_connection(struct conn_table *t, struct conn *c)
{
    if (overdue(t, c)) {
        t->cut_total++;
        cut(t, c);
    } else if (c->phase == CONN_SESSION && t->now_ms >= c->session_end_ms) {
        conn_enter(t, c, CONN_IDLE);
        c->trimmed = true; /* libmicrohttpd's timeout does not restart */
    } else {
        trim_if_quiet(t, c);
    }
}

void conn_sweep_begin(struct conn_table *t)
{
    t->sweep++;
    /* libmicrohttpd needs its further places to accept new connections. */
    while (count_open(t) > conn_table_capacity(t)) {
        if (!evict(t, least_useful(t))) {
            return;
        }
    }
}

bool conn_sweep(struct conn_table *t)
{
    for (unsigned n = 0; n < SWEEP_BATCH; n++) {
        struct conn *c = LIST_ENTRY(t->conns.next, struct conn, link);

        if (list_empty(&t->conns) || c->sweep == t->sweep) {
            return false;
        }
        c->sweep = t->sweep;
        list_remove(&c->link);
        list_push_back(&t->conns, &c->link);
        sweep_connection(t, c);
    }
    return true;
}
