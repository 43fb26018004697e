/*
 * server_thread.h - one HTTP thread: a libuv loop that drives one libmicrohttpd daemon in external
 * epoll mode.
 *
 * libmicrohttpd's own threads are not used, because they stall at 128 ready sockets.
 *
 * One iteration of the loop:
 *   poll     sockets are ready, or the core answered: all responses are collected
 *   prepare  MHD_run until nothing is ready, then a limited amount of work for watches, and MHD_run
 *            for the connections that they resumed. The requests that handlers submitted are
 *            flushed with one wake-up of the core
 *
 * Lifetime: open -> start -> drain -> `ended` is called -> join -> close; open -> close if the
 * server fails to start in between.
 */
#ifndef CALLSIGN_HTTP_SERVER_SERVER_THREAD_H
#define CALLSIGN_HTTP_SERVER_SERVER_THREAD_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>
#include <uv.h>

#include "base/clock.h"
#include "base/err.h"
#include "base/filewatch.h"
#include "base/wakeup.h"
#include "http/server/exchange.h"
#include "http/server/server_listeners.h"
#include "http/token_vault.h"
#include "http/watch/disconnect.h"
#include "http/watch/hub.h"
#include "web/tls.h"

enum server_thread_state {
    SERVER_THREAD_RUNNING,
    SERVER_THREAD_DRAINING,      /* no new connections; open requests are answered */
    SERVER_THREAD_AWAITING_CORE, /* libmicrohttpd has ended; the core still has requests */
    SERVER_THREAD_CLOSING,       /* the handles are closing */
};

enum {
    SERVER_THREAD_WANTS_DRAIN = 1 << 0,
    SERVER_THREAD_WANTS_RELOAD = 1 << 1,
    SERVER_THREAD_WANTS_DISMISSAL = 1 << 2,
};

/* The files that are replaced independently. */
enum server_file { SERVER_FILE_CERTIFICATE, SERVER_FILE_TOKENS, SERVER_FILE_NODE_CA };
enum { SERVER_FILES = SERVER_FILE_NODE_CA + 1 };

struct server_thread {
    struct exchange_host host;
    struct hub hub;
    struct disconnect_table disconnect;
    struct MHD_Daemon *daemon;
    struct server_listeners listeners;
    enum server_thread_state state;
    uint64_t drain_until_ms; /* on the clock of host.conns.now_ms */
    uint64_t linger_until_ms;
    bool runnable;     /* libmicrohttpd's epoll set is ready */
    bool sweeping;     /* conn_sweep() has more to do */
    bool watches_more; /* watches_turn() has more to do */
    bool asks;         /* clients are being asked whether they are connected (disconnect.h) */
    struct tls_store tls;
    struct tls_links links; /* `links` and `handshakes` are used only with TLS */
    /* A counted reference to the tokens from the file. host.tokens also has those of the vault. */
    struct tokens *file_tokens;
    struct token_period tokens_period; /* the period in which none of host.tokens expires */
    struct filewatch_reader files[SERVER_FILES];

    uv_thread_t id;
    bool started;
    uv_loop_t loop;
    struct clock clock; /* corrects the time of `loop` */
    uv_prepare_t prepare;
    uv_poll_t poll;         /* libmicrohttpd's epoll set */
    uv_poll_t gone;         /* clients of streams closed their connections */
    uv_poll_t left;         /* clients that wait for a claim may have closed theirs */
    uv_poll_t handshakes;   /* clients have continued their handshakes */
    struct wakeup answered; /* signalled when the core answered or the history grew */
    uv_poll_t wake;         /* readable when `answered` is signalled */
    uv_async_t control;     /* `wanted` was set */
    uv_timer_t sweep;       /* checks the time limits */
    uv_timer_t again;       /* schedules another iteration */
    uv_timer_t dismissal;   /* calls dismissal_tick() */

    /* SERVER_THREAD_WANTS_*, for `control`. Set with release before `control` is sent, and taken
     * with acquire when it fires: the loop may fire before the sending thread has written the byte
     * that wakes it. */
    atomic_uint wanted;
    _Atomic uint32_t grace_ms; /* written before WANTS_DRAIN is set */
    atomic_bool has_dismissed; /* any thread may read it */
    atomic_bool is_congested;  /* tls_links_are_congested(); any thread may read it */
    atomic_bool is_throttled;  /* for dismissal_tick(); any thread may write it */
    void (*ended)(void *data);
    void *ended_data;
};

/*
 * Initializes `t`, which must be zeroed, but does not start the thread. Takes ownership of the
 * sockets on success only. ERR_SYSTEM: libmicrohttpd could not start.
 */
enum err server_thread_open(struct server_thread *t, struct service *service,
                            const struct http_config *config, const struct listen *l);

/* Reads the files that the configuration names. Each valid file replaces its previous content. Call
 * it on the thread, or before the thread runs. ERR_CONFIG: a file is invalid; errmsg says why. */
enum err server_thread_load(struct server_thread *t, char *errmsg, size_t errmsg_len);
/* Calls server_thread_load() on the thread, and logs the result. */
void server_thread_load_again(struct server_thread *t);
/* Reads the files that have changed, and logs the result. Do not call it during MHD_run(). */
void server_thread_follow_files(struct server_thread *t);
/* Updates host.tokens if the vault has changed or a token has expired. Do not call it during
 * MHD_run(). */
void server_thread_follow_tokens(struct server_thread *t);
/* As server_thread_load(), without a thread. With ERR_OK, errmsg has tls_fault() or is empty. */
enum err server_thread_check(const struct http_config *config, char *errmsg, size_t errmsg_len);

/* Undoes server_thread_open(), or frees everything after the thread has ended. */
void server_thread_close(struct server_thread *t);

/* Starts the thread, which calls `ended` just before it exits. ERR_SYSTEM: it could not be
 * created. */
enum err server_thread_start(struct server_thread *t, void (*ended)(void *data), void *data);

/* Makes the thread reload its files and log the result. Any thread may call this. */
void server_thread_reload(struct server_thread *t);

/* Begins to send the clients away (dismissal.h). Call it at most once, from any thread. */
void server_thread_dismiss(struct server_thread *t);

/* Begins the shutdown (see http_server_stop()). Call it once, from any thread. */
void server_thread_drain(struct server_thread *t, uint32_t grace_ms);

void server_thread_join(struct server_thread *t);

#endif
