/*
 * stream.h - one event stream: GET /api/watch.
 *
 * libmicrohttpd asks for bytes (stream_read) when the client can take some. When there are none,
 * the connection is suspended. The next events are written without libmicrohttpd (direct.h); if
 * that is not possible, the connection is resumed. Entries and history are read only when the
 * client has taken everything before, so a slow client costs a limited amount of memory; live
 * events are queued.
 *
 * Invariants
 *   1. At most STREAM_UNSENT_MAX bytes of live events are queued. A client that would exceed that,
 *      or reads nothing for the idle timeout, is disconnected.
 *   2. A stream is suspended while it has nothing to send. New events are sent at the end of
 *      watches_turn().
 *   3. A view is held for 5 seconds at most. If the client needs longer to read its entries, the
 *      view is released, and a new one is requested when the client continues reading. Then the
 *      stream sends what changed of the names already sent, and continues after `after` from the
 *      new view; or it begins again with `reset` if the history is gone.
 *   4. `token` is one of the host's tokens: when these are replaced, each stream gets the new entry
 *      of its token, or ends.
 *   5. With `with_nodes`, an entry has the lease from its view, and a change the lease at its own
 *      revision. No change of a node after the first view is left out, so none of them stays stale.
 *   6. With `with_values`, the values are sent like entries that sort after all names. Such a
 *      stream reads the history instead of queueing much, and begins again if contents are gone.
 *      With `keys_only`, it needs no contents.
 *   7. A stream can pause within a revision, which may have COMMAND_RANGES_MAX unsets.
 *   8. After `synced`, no `reset` follows a part of a revision: a client could
 *      take the `id: 0` before it for the end of that revision. If a revision cannot be completed,
 *      its events are taken back from the queue. If some may have been sent, the stream ends.
 *
 * Threads: the HTTP thread. Memory: 300 bytes for an idle stream; a queue of 16 bytes for each
 * event that waits, which is shared with other streams; the view while it sends entries.
 */
#ifndef CALLSIGN_HTTP_STREAM_H
#define CALLSIGN_HTTP_STREAM_H

#include <microhttpd.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/err.h"
#include "http/watch/stream_queue.h"
#include "http/watch/watcher.h"

struct conn;
struct registry_view;
struct token;

enum { STREAM_UNSENT_MAX = 1024 * 1024 };

struct stream {
    struct watcher watcher;
    struct list link; /* in hub->streams */
    struct MHD_Connection *connection;
    struct conn *conn;
    /* The client's entry among the host's tokens, or NULL if the host has no tokens. */
    const struct token *token;
    uint64_t active_ms; /* when the client last read something */
    uint64_t event_ms;  /* when the last event was queued */
    uint64_t caller_id; /* the lunatic node that owns the token, or 0 */
    uint32_t window;    /* see direct_window(); 0: libmicrohttpd sends everything */
    struct list ready;  /* in hub->ready: suspended, and has something to send */
    bool suspended;
    bool dirty;       /* libmicrohttpd's buffer has pages to return */
    bool overflowed;  /* too much is unsent, so the stream will be cut */
    bool lacks_value; /* the history has lost the bytes of a change, so the stream begins again */
    bool cut;         /* its connection is closing */
    bool ids_are_strings;
    bool with_nodes, with_values, keys_only, accepts_stale, pings,
        names_only; /* see stream_start */
    bool learns_members;
    uint64_t members_version; /* of the list that the client has */

    /* The source of entries in state ENTRIES. NULL if it was released and a newer view is
     * needed. */
    struct registry_view *view;
    struct list viewing; /* in hub->viewing while it holds a view */
    uint64_t viewing_ms; /* when the stream got the view */
    char *after;         /* in state ENTRIES, the last name read, or NULL */
    size_t after_len;
    bool is_after_names; /* all names were read, and `after` is a key */
    bool paused;         /* its view was released before all entries were sent */
    bool unsynced;       /* `synced` is sent after the changes up to `synced_at` */
    uint64_t synced_at;

    unsigned partial_count; /* after `synced`: the events so far of an incomplete revision */
    bool is_split;          /* the stream has paused after some of them */

    struct stream_queue queue;
};

/* The start of a stream. Without a view, it sends the changes after `revision`. With a view, which
 * it takes over, it sends the entries, the changes up to `revision`, and then `synced`. `is_reset`
 * means that the client asked for a revision that is too old. */
struct stream_start {
    struct watch_filter filter;
    struct registry_view *view;
    uint64_t revision;
    bool is_reset;
    bool ids_are_positions; /* event ids are positions instead of revisions */
    bool ids_are_strings;   /* ids in event data are strings instead of numbers */
    bool with_nodes;        /* events have addresses and attributes */
    bool with_values;
    bool keys_only;            /* events of values have no contents */
    const struct token *token; /* the client's entry among the host's tokens, or NULL */
    uint64_t caller_id;        /* the lunatic node that owns the token, or 0 */
    bool accepts_stale;        /* the stream continues while the replica is not up to date */
    bool pings;                /* the client wants at least a comment every second */
    bool names_only;           /* it wants no events about leases that change no entry */
    bool learns_members;       /* it wants the event `members` */
    uint64_t members_version;
};

struct stream *stream_new(struct hub *h, const struct stream_start *start);

/* Frees a stream that has no response; `cls` is the stream. */
void stream_free(void *cls);

/* Returns a response that sends the stream, and frees it when the response is freed. */
struct MHD_Response *stream_response(struct stream *s);

/* Call before the response is queued. `is_chunked`: the client supports chunks, and the response is
 * sent in them. */
void stream_attach(struct stream *s, struct MHD_Connection *connection, struct conn *conn,
                   bool is_chunked);

/* --- For watches.c -------------------------------------------------------------- */

/* Makes the stream wait for a new view, because its history or its view is gone. Within a
 * revision, it may end instead (invariant 8). */
void stream_await_view(struct stream *s);
/* Gives a waiting stream its view, which the stream then owns. The stream continues where its
 * previous view was released, or begins again. */
void stream_begin(struct stream *s, struct registry_view *view, uint64_t revision);

/* Releases the view of a stream whose client did not read all entries in time (invariant 3). */
void stream_release_view(struct stream *s);

/* Sends the queued events. Call it after removing the stream from hub->ready. */
void stream_flush(struct stream *s);

/* Sends a bookmark if one is due and confirmed (watches.h, invariant 3). Otherwise sends a comment
 * after some silence: a connection on which nothing arrives may be taken for dead. */
void stream_keep_alive(struct stream *s);
/* Sends the list of members if the client lacks it (member_list.h). */
void stream_tell_members(struct stream *s);
/* Sends what is queued and a hint to reconnect, and ends. */
void stream_finish(struct stream *s);
/* Like stream_finish(), but sends the event `unavailable` last. */
void stream_refuse(struct stream *s, enum err err, const char *detail);
/* Ends a stream whose client has lost the permission to read. Completes an event that was sent in
 * part, and drops the rest of the queue. */
void stream_revoke(struct stream *s);
/* Checks the client's token after the tokens were replaced (invariant 4). Returns false if the
 * stream was revoked. */
bool stream_renew(struct stream *s);
/* Closes the connection. */
void stream_cut(struct stream *s);

#endif
