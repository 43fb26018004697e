/*
 * stream_read --queue empty--> suspended --push and wake--> stream_flush --> suspended
 *      ^                                                         |
 *      +---------- does not fit, or more than live events -------+
 *
 * wake() puts a suspended stream that has something to send into hub->ready, which watches_turn()
 * empties at its end. The thread then runs libmicrohttpd once for all streams that were resumed.
 */
#include "http/watch/stream.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/param.h>
#include <sys/socket.h>

#include "base/check.h"
#include "base/mem.h"
#include "http/auth.h"
#include "http/member_list.h"
#include "http/server/conn.h"
#include "http/server/exchange.h"
#include "http/watch/direct.h"
#include "http/watch/event.h"
#include "http/watch/hub.h"
#include "web/position.h"

enum {
    RETRY_MS = 1000,  /* how long a client waits before it reconnects */
    COMMENT_MS = 900, /* silence before a comment; in effect 1 s, as sweeps are 500 ms apart */
    /* Limits of one slice: the bytes that are queued, and the entries that are examined. */
    SLICE_BYTES = 32 * 1024,
    SLICE_ENTRIES = 5000,
    GROUP_BYTES = 2048, /* entries are queued together until they have this size */
    DIRTY_BYTES = 4096, /* a write of this size leaves buffer pages to release */
    /* libmicrohttpd's own buffer, used for clients without chunked coding. */
    BLOCK_BYTES = 1024,
};

static struct stream *stream_of(struct watcher *w)
{
    return LIST_ENTRY(w, struct stream, watcher);
}

static struct hub *hub_of(const struct stream *s)
{
    return s->watcher.hub;
}

/* --- Suspended and resumed ------------------------------------------------------ */

static void wake(struct stream *s)
{
    if (s->suspended && !list_linked(&s->ready)) {
        list_push_back(&hub_of(s)->ready, &s->ready);
    }
}

static void resume(struct stream *s)
{
    if (s->suspended) {
        s->suspended = false;
        hub_of(s)->host->again = true;
        MHD_resume_connection(s->connection);
    }
}

static void suspend(struct stream *s)
{
    s->suspended = true;
    MHD_suspend_connection(s->connection);
}

void stream_cut(struct stream *s)
{
    if (s->cut) {
        return;
    }
    s->cut = true;
    watcher_end(&s->watcher);
    stream_queue_drop(&s->queue);
    if (s->conn != NULL) {
        conn_enter(&hub_of(s)->host->conns, s->conn, CONN_CUT);
        shutdown(s->conn->fd, SHUT_RDWR);
    }
    list_remove(&s->ready);
    resume(s);
}

/* To be called when the client has read something. */
static void touch(struct stream *s)
{
    s->active_ms = hub_of(s)->host->conns.now_ms;
}

/* Whether the queue can be written without libmicrohttpd. Only for LIVE streams: the others
 * continue reading when libmicrohttpd asks for bytes. */
static bool can_write_directly(const struct stream *s)
{
    if (s->dirty) {
        return false; /* only stream_read() can release the buffer */
    }
    return s->window > 0 && s->watcher.state == WATCHER_LIVE && s->queue.count > 0 &&
           direct_fits(s->conn->fd, s->window, stream_queue_bytes(&s->queue));
}

void stream_flush(struct stream *s)
{
    struct direct_chunk chunk;
    size_t len;

    if (!can_write_directly(s)) {
        resume(s);
        return;
    }
    len = stream_queue_take(&s->queue, chunk.bytes + DIRECT_HEAD_BYTES, DIRECT_BYTES_MAX);
    if (direct_send(s->connection, s->conn->fd, &chunk, len)) {
        touch(s);
    } else {
        metrics_add(&hub_of(s)->host->metrics.watch_drops, 1);
        stream_cut(s);
    }
}

/* --- Events ----------------------------------------------------------------------- */

/* Queues the caller's reference to the event. */
static void push(struct stream *s, struct event *e, bool with_id)
{
    if (s->ids_are_strings) {
        e = event_quote_ids(&hub_of(s)->scratch, e);
    }
    stream_queue_push(&s->queue, e, with_id);
    s->event_ms = hub_of(s)->host->conns.now_ms;
}

/* --- Changes -------------------------------------------------------------------- */

/* Whether the name of a change is sent later, as an entry of the view. */
static bool comes_as_entry(const struct stream *s, const struct history_change *c)
{
    size_t len = c->entry.name_len;
    int order;

    if (s->watcher.state != WATCHER_ENTRIES || history_is_of_node(c)) {
        return false;
    }
    if (history_is_of_value(c) != s->is_after_names) {
        return history_is_of_value(c);
    }
    order = memcmp(c->entry.name, s->after, MIN(len, s->after_len));
    return order > 0 || (order == 0 && len > s->after_len);
}

/* Whether the event of a change has the address and the attributes of its node. A lunatic node may
 * not read /api/nodes, so it can look up attributes only through a name. */
static bool shows_node(const struct stream *s, const struct history_change *c)
{
    const bool may_read = s->caller_id == 0 || c->node_has_names;

    return s->with_nodes && c->node != NULL && may_read;
}

/* Without names_only, N programs with a lease and a watch each cause N * N / 2 events when they
 * start, and again when they end. */
static bool is_wanted(const struct stream *s, const struct history_change *c)
{
    const bool is_of_lease = c->kind == HISTORY_NODE_UP || c->kind == HISTORY_NODE_CHANGED;

    if (history_is_of_value(c)) {
        return s->with_values;
    }
    if (s->names_only && is_of_lease) {
        return shows_node(s, c) && c->node_has_names;
    }
    if (s->names_only && c->kind == HISTORY_NODE_DOWN) {
        return (s->watcher.member.filter->bits & c->absent_bits) == 0;
    }
    return !c->is_quiet || shows_node(s, c);
}

static enum event_form choose_form(const struct stream *s, const struct history_change *c)
{
    if (c->kind == HISTORY_SET && !s->keys_only) {
        return EVENT_WITH_CONTENTS;
    }
    return shows_node(s, c) ? EVENT_WITH_NODE : EVENT_PLAIN;
}

static void push_change(struct stream *s, const struct history_change *c, struct event_forms *forms)
{
    const struct watcher *w = &s->watcher;
    struct hub *h = w->hub;
    const enum event_form form = choose_form(s, c);
    struct event **event = &forms->at[form];

    if (*event == NULL) {
        *event = event_of_change(&h->scratch, h->history, c, form);
    }
    if (*event == NULL) {
        s->lacks_value = true;
        return;
    }
    if (w->state == WATCHER_LIVE && s->queue.unsent + (*event)->len > STREAM_UNSENT_MAX) {
        s->overflowed = true; /* on_revision() cuts the stream; the set must not change now */
        return;
    }
    event_hold(*event);
    push(s, *event, false);
    if (!s->unsynced) {
        s->partial_count++;
    }
    metrics_add(&h->host->metrics.watch_events, 1);
}

/* Whether the history has the contents that the stream needs from `from` to the end of that
 * revision. The first ones decide, because older contents are overwritten first. */
static bool has_later_contents(const struct stream *s, const struct history_change *from)
{
    struct history *history = hub_of(s)->history;
    struct history_cursor cursor;
    struct history_change c = *from;
    bool has_contents = true;

    if (!history_seek(history, from->revision - 1, &cursor)) {
        return false;
    }
    history_skip_to(&cursor, from->place);
    while (!c.last && history_next(&cursor, &c) == HISTORY_CHANGE) {
        if (c.kind == HISTORY_SET && watchset_accepts(s->watcher.member.filter, &c)) {
            has_contents = history_has_value(history, &c);
            break;
        }
    }
    history_close(&cursor);
    return has_contents;
}

/* Whether a pause before `c` would send the first part of a revision whose contents are gone. The
 * stream would then end, and so would each one that resumes it. */
static bool splits_in_vain(const struct stream *s, const struct history_change *c)
{
    const bool is_first_part = s->partial_count > 0 && !s->is_split;
    const bool needs_old_contents = s->watcher.state == WATCHER_CATCHING && !s->keys_only;

    return is_first_part && needs_old_contents && !has_later_contents(s, c);
}

static bool on_change(struct watcher *w, const struct history_change *c, struct event_forms *forms)
{
    struct stream *s = stream_of(w);

    if (s->cut || s->overflowed || s->lacks_value || comes_as_entry(s, c) || !is_wanted(s, c)) {
        return true;
    }
    /* Only unsets can be too many for the queue. The stream pauses before an event, never after
     * one, because the last event of the revision must still be queued to get its id. */
    if (c->kind == HISTORY_UNSET && s->queue.unsent >= SLICE_BYTES) {
        if (splits_in_vain(s, c)) {
            s->lacks_value = true;
            return true;
        }
        s->is_split = s->partial_count > 0;
        wake(s);
        return false;
    }
    push_change(s, c, forms);
    return true;
}

static void on_revision(struct watcher *w)
{
    struct stream *s = stream_of(w);

    if (s->overflowed) {
        metrics_add(&w->hub->host->metrics.watch_drops, 1);
        stream_cut(s);
        return;
    }
    if (s->lacks_value) {
        if (w->state == WATCHER_LIVE) {
            stream_await_view(s);
        }
        return;
    }
    s->partial_count = 0;
    s->is_split = false;
    /* A burst of values would overflow the queue even of a fast client. */
    if (s->with_values && w->state == WATCHER_LIVE && s->queue.unsent >= SLICE_BYTES) {
        watcher_fall_back(w);
    }
    /* Events have no id before `synced`: a client that reconnects then has to begin again. */
    if (stream_queue_give_id(&s->queue, w->position, !s->unsynced)) {
        wake(s);
    }
}

static void push_place(struct stream *s, const char *type, uint64_t revision, bool with_id)
{
    struct hub *h = hub_of(s);
    const struct position at = {revision, history_mark(h->history)};

    push(s, event_of_place(&h->scratch, type, &at), with_id);
}

void stream_keep_alive(struct stream *s)
{
    struct hub *h = hub_of(s);
    const uint64_t bookmark_ms = h->host->config->bookmark_ms;
    const uint64_t comment_delay_ms = s->pings ? 0 : bookmark_ms;

    if (s->watcher.state == WATCHER_LIVE && h->confirmed_ms >= s->event_ms + bookmark_ms) {
        if (s->watcher.position < h->seen) {
            s->watcher.position = h->seen;
        }
        push_place(s, "bookmark", s->watcher.position, true);
        wake(s);
    } else if (h->host->conns.now_ms - s->active_ms >= COMMENT_MS + comment_delay_ms) {
        stream_queue_push(&s->queue, event_of_comment(&h->scratch), false);
        wake(s);
    }
}

void stream_tell_members(struct stream *s)
{
    struct hub *h = hub_of(s);
    const struct service_addresses *addresses = &h->host->addresses;
    const bool is_open = s->conn != NULL && s->watcher.state != WATCHER_ENDED;

    if (!s->learns_members || !is_open || !member_list_is_due(h->host, s->members_version)) {
        return;
    }
    s->members_version = addresses->version;
    stream_queue_push(&s->queue, event_of_members(&h->scratch, addresses, s->conn->fd), false);
    wake(s);
}

/* --- Entries -------------------------------------------------------------------- */

struct entry_walk {
    struct stream *stream;
    unsigned looked_at;
    bool full;
};

/* Counts a name or key that was read. Returns false if the walk ends with it. */
static bool walks_on(struct entry_walk *w, const char *name, size_t len)
{
    struct stream *s = w->stream;

    if (s->watcher.member.filter->exact) {
        return false; /* only the first entry can be the name itself */
    }
    w->looked_at++;
    w->full = s->queue.unsent >= SLICE_BYTES || w->looked_at == SLICE_ENTRIES;
    if (!w->full) {
        return true;
    }
    if (s->after == NULL) {
        s->after = mem_alloc(COMMAND_NAME_MAX);
    }
    memcpy(s->after, name, len);
    s->after_len = len;
    return false;
}

static void push_entries(struct stream *s)
{
    struct buf *entries = &hub_of(s)->scratch;

    if (entries->len > 0) {
        push(s, event_of_entries(entries), false);
        buf_reset(entries);
    }
}

static bool on_entry(void *data, const struct entry *e)
{
    struct entry_walk *w = data;
    struct stream *s = w->stream;

    /* Names removed with their node have no owner. There may be millions. */
    if (e->owner.revision != 0 && watchset_has(s->watcher.member.filter, e)) {
        event_add_entry(&hub_of(s)->scratch, e, s->with_nodes ? s->view : NULL);
    }
    if (hub_of(s)->scratch.len >= GROUP_BYTES) {
        push_entries(s);
    }
    return walks_on(w, e->name, e->name_len);
}

static bool on_value(void *data, const struct value *v)
{
    struct entry_walk *w = data;
    struct stream *s = w->stream;
    const struct entry key = {.env_id = v->env_id, .name = v->key, .name_len = v->key_len};
    struct value shown = *v;

    if (s->keys_only) {
        shown.bytes = NULL;
    }
    if (watchset_has(s->watcher.member.filter, &key)) {
        push(s, event_of_value(&hub_of(s)->scratch, &shown), false);
    }
    return walks_on(w, v->key, v->key_len);
}

static void free_view(struct stream *s)
{
    registry_view_free(s->view);
    s->view = NULL;
    list_remove(&s->viewing);
}

static void drop_view(struct stream *s)
{
    free_view(s);
    free(s->after);
    s->after = NULL;
    s->after_len = 0;
    s->is_after_names = false;
    s->lacks_value = false;
    s->paused = false;
}

void stream_release_view(struct stream *s)
{
    free_view(s);
    s->paused = true;
    metrics_add(&hub_of(s)->host->metrics.watch_releases, 1);
}

static void walk_view(struct stream *s)
{
    const struct watch_filter *f = s->watcher.member.filter;
    struct registry_range range = {
        .env_id = f->env_id,
        .prefix = f->text,
        .prefix_len = f->text_len,
        .after = s->after,
        .after_len = s->after_len,
        .gone_too = true,
    };
    struct entry_walk w = {.stream = s};

    if (!s->is_after_names) {
        buf_reset(&hub_of(s)->scratch);
        registry_view_walk_range(s->view, &range, on_entry, &w);
        push_entries(s);
        range.after_len = 0;
    }
    if (!w.full && s->with_values) {
        s->is_after_names = true;
        registry_view_walk_values(s->view, &range, on_value, &w);
    }
    if (!w.full) {
        s->watcher.position = registry_view_revision(s->view);
        s->watcher.state = WATCHER_CATCHING;
        drop_view(s);
    }
}

static bool is_full(const struct watcher *w)
{
    return LIST_ENTRY(w, struct stream, watcher)->queue.unsent >= SLICE_BYTES;
}

static enum catch_up catch_up_to(struct stream *s, uint64_t revision)
{
    const enum catch_up result = watcher_catch_up(&s->watcher, revision, is_full);

    return s->lacks_value ? CATCH_UP_GONE : result;
}

static void read_entries(struct stream *s)
{
    struct watcher *w = &s->watcher;

    if (s->view == NULL) {
        stream_await_view(s);
        return;
    }
    /* If the history is gone, the client was too slow to continue from this view. If the view is
     * newer than the entries that were sent, the changes to those entries are sent first. */
    if (!history_holds(hub_of(s)->history, w->position) ||
        catch_up_to(s, registry_view_revision(s->view)) == CATCH_UP_GONE) {
        drop_view(s);
        stream_await_view(s);
    } else if (w->position == registry_view_revision(s->view)) {
        walk_view(s);
    }
}

/* --- History -------------------------------------------------------------------- */

static void read_history(struct stream *s)
{
    struct watcher *w = &s->watcher;

    switch (catch_up_to(s, w->hub->seen)) {
    case CATCH_UP_MORE:
        return;
    case CATCH_UP_GONE:
        stream_await_view(s);
        return;
    case CATCH_UP_DONE:
        break;
    }
    if (s->unsynced && w->hub->seen < s->synced_at) {
        return; /* the hub has not read that far yet */
    }
    if (s->unsynced) {
        s->unsynced = false;
        push_place(s, "synced", w->position, true);
    }
    watcher_go_live(w);
}

static bool is_catching_up(const struct stream *s)
{
    return s->watcher.state == WATCHER_ENTRIES || s->watcher.state == WATCHER_CATCHING;
}

static void read_slice(struct stream *s)
{
    if (s->watcher.state == WATCHER_ENTRIES) {
        read_entries(s);
    } else {
        read_history(s);
    }
}

static void read_more(struct watcher *w)
{
    struct stream *s = stream_of(w);

    if (!s->suspended || !is_catching_up(s)) {
        return; /* its client has not taken everything yet: stream_read() continues reading */
    }
    read_slice(s);
    if (s->queue.count > 0) {
        wake(s);
    } else if (is_catching_up(s)) {
        watcher_schedule(w);
    }
}

static const struct watcher_type stream_type = {on_change, on_revision, read_more};

/* --- Beginning ------------------------------------------------------------------ */

static void begin_entries(struct stream *s, struct registry_view *view, uint64_t revision)
{
    s->view = view;
    s->viewing_ms = hub_of(s)->host->conns.now_ms;
    list_push_back(&hub_of(s)->viewing, &s->viewing);
    s->paused = false;
    if (s->after == NULL) {
        s->watcher.position = registry_view_revision(view);
        s->watcher.postponed = 0;
    }
    s->unsynced = true;
    s->synced_at = revision;
    s->watcher.state = WATCHER_ENTRIES;
}

/* Tells the client when to reconnect. Initial entries have no ids, so before them this event sets
 * the id 0. A client that reconnects with id 0 has incomplete entries, and starts again
 * (api_watch.c). */
static void push_retry(struct stream *s, bool entries_follow)
{
    push(s, event_of_retry(&hub_of(s)->scratch, RETRY_MS), entries_follow);
}

static void push_reset(struct stream *s, uint64_t revision)
{
    metrics_add(&hub_of(s)->host->metrics.watch_resets, 1);
    push_place(s, "reset", revision, false);
}

static void finish(struct stream *s)
{
    watcher_end(&s->watcher);
    drop_view(s);
    push_retry(s, false);
    wake(s);
}

void stream_await_view(struct stream *s)
{
    if (s->is_split) {
        finish(s);
        return;
    }
    stream_queue_retract(&s->queue, s->partial_count);
    s->partial_count = 0;
    watcher_end(&s->watcher);
    s->watcher.state = WATCHER_WAITING;
    list_push_back(&hub_of(s)->waiting, &s->watcher.todo);
    hub_ask_for_view(hub_of(s));
}

/* Whether the stream can send the rest of its entries from this view. */
static bool can_resume(const struct stream *s, const struct registry_view *view)
{
    return s->paused &&
           (s->after == NULL || (s->watcher.position <= registry_view_revision(view) &&
                                 history_holds(hub_of(s)->history, s->watcher.position)));
}

void stream_begin(struct stream *s, struct registry_view *view, uint64_t revision)
{
    if (!can_resume(s, view)) {
        drop_view(s);
        push_retry(s, true);
        push_reset(s, registry_view_revision(view));
    }
    begin_entries(s, view, revision);
    wake(s);
}

/* --- libmicrohttpd's side ---------------------------------------------------------- */

static ssize_t stream_read(void *cls, uint64_t offset, char *to, size_t room)
{
    struct stream *s = cls;
    size_t taken;

    touch(s);
    if (s->cut) {
        return MHD_CONTENT_READER_END_WITH_ERROR;
    }
    if (s->queue.count == 0 && is_catching_up(s) && hub_grants_slice(hub_of(s))) {
        read_slice(s);
    }
    taken = stream_queue_take(&s->queue, to, room);
    if (taken > 0) {
        s->dirty = s->dirty || taken >= DIRTY_BYTES;
        hub_of(s)->host->again = true; /* the bytes are written in the next run */
        return (ssize_t)taken;
    }
    if (s->watcher.state == WATCHER_ENDED) {
        return MHD_CONTENT_READER_END_OF_STREAM;
    }
    /* A stream that has sent much and is still behind needs its buffer again soon. */
    if (s->dirty && (offset < DIRTY_BYTES || !is_catching_up(s))) {
        s->dirty = false;
        direct_release_pages(to, room);
    }
    suspend(s);
    if (is_catching_up(s)) {
        watcher_schedule(&s->watcher);
    }
    return 0;
}

void stream_free(void *cls)
{
    struct stream *s = cls;
    struct hub *h = hub_of(s);

    if (s->conn != NULL) {
        epoll_ctl(h->gone_fd, EPOLL_CTL_DEL, s->conn->fd, NULL);
        conn_enter(&h->host->conns, s->conn, CONN_IDLE);
    }
    watcher_fini(&s->watcher);
    stream_queue_drop(&s->queue);
    drop_view(s);
    list_remove(&s->ready);
    list_remove(&s->link);
    h->streams_count--;
    free(s);
}

struct stream *stream_new(struct hub *h, const struct stream_start *start)
{
    struct stream *s = mem_zalloc(1, sizeof(*s));

    watcher_init(&s->watcher, &stream_type, h, &start->filter, start->revision);
    s->active_ms = h->host->conns.now_ms;
    s->dirty = true;
    list_init(&s->ready);
    list_init(&s->viewing);
    s->token = start->token;
    s->caller_id = start->caller_id;
    s->accepts_stale = start->accepts_stale;
    s->with_nodes = start->with_nodes;
    s->with_values = start->with_values;
    s->keys_only = start->keys_only;
    s->pings = start->pings;
    s->names_only = start->names_only;
    s->learns_members = start->learns_members;
    s->members_version = start->members_version;
    s->queue.ids_are_positions = start->ids_are_positions;
    s->ids_are_strings = start->ids_are_strings;
    list_push_back(&h->streams, &s->link);
    h->streams_count++;
    push_retry(s, start->view != NULL);
    if (start->is_reset) {
        push_reset(s, registry_view_revision(start->view));
    }
    if (start->view != NULL) {
        begin_entries(s, start->view, start->revision);
    }
    return s;
}

struct MHD_Response *stream_response(struct stream *s)
{
    return MHD_create_response_from_callback(MHD_SIZE_UNKNOWN, BLOCK_BYTES, stream_read, s,
                                             stream_free);
}

void stream_attach(struct stream *s, struct MHD_Connection *connection, struct conn *conn,
                   bool is_chunked)
{
    const struct hub *h = hub_of(s);
    struct epoll_event event = {.events = EPOLLRDHUP | EPOLLET, .data.ptr = s};
    unsigned timeout_ms = h->host->config->idle_timeout_ms;

    s->connection = connection;
    s->conn = conn;
    s->window = is_chunked ? direct_window(conn->fd) : 0;
    /* A machine that disappeared does not acknowledge bookmarks, but TCP alone would try for a
     * quarter of an hour. The sweep gives clients that do not read the same time. */
    (void)setsockopt(conn->fd, IPPROTO_TCP, TCP_USER_TIMEOUT, &timeout_ms, sizeof(timeout_ms));
    /* If this call fails, a disconnect is noticed when the second bookmark is sent. */
    (void)epoll_ctl(h->gone_fd, EPOLL_CTL_ADD, conn->fd, &event);
}

void stream_finish(struct stream *s)
{
    stream_tell_members(s);
    if (s->watcher.state != WATCHER_ENDED) {
        finish(s);
    }
}

void stream_refuse(struct stream *s, enum err err, const char *detail)
{
    stream_tell_members(s);
    if (s->watcher.state != WATCHER_ENDED) {
        finish(s);
        push(s, event_of_problem(&hub_of(s)->scratch, err, detail), false);
    }
}

void stream_revoke(struct stream *s)
{
    if (s->watcher.state != WATCHER_ENDED) {
        stream_queue_drop_untouched(&s->queue);
        finish(s);
    }
}

bool stream_renew(struct stream *s)
{
    if (s->watcher.state == WATCHER_ENDED) {
        s->token = NULL;
        return true;
    }
    s->token = auth_renew_stream(hub_of(s)->host, s->token, s->watcher.member.filter->env_id);
    if (s->token == NULL) {
        stream_revoke(s);
    }
    return s->token != NULL;
}
