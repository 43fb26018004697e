/*
 * httpd.h - starts libmicrohttpd, and works around its bugs, for every listener of both programs.
 *
 * Invariants
 *   1. libmicrohttpd never parses a query, and never decodes a target: uri.h does both.
 *   2. The workarounds depend on the version that is loaded, which may differ from that of the
 *      build.
 *
 * Threads: that of the connection. Memory: none.
 */
#ifndef CALLSIGN_WEB_HTTPD_H
#define CALLSIGN_WEB_HTTPD_H

#include <microhttpd.h>

struct head;

struct httpd_config {
    unsigned flags; /* enum MHD_FLAG */
    int listen_fd;
    /* Gets the target as the client sent it, and returns the first state of the request. It must
     * call httpd_hide_query(). */
    void *(*on_target)(void *data, const char *target, struct MHD_Connection *connection);
    MHD_AccessHandlerCallback on_request;
    void *data;                           /* for both callbacks */
    const struct MHD_OptionItem *options; /* a logger must be the first one */
    const struct MHD_OptionItem *tls;     /* the source of the certificate; NULL for plain HTTP */
};

/* Returns NULL on failure. Otherwise the daemon owns the socket until MHD_stop_daemon(). */
struct MHD_Daemon *httpd_start(const struct httpd_config *config);

/* Removes the query from libmicrohttpd's own copy of the target, which may be NULL. Returns the
 * former end of the target, for httpd_check_line(). */
const char *httpd_hide_query(const char *target);

/* Adds the headers of the request to `head`, which must be zeroed. Errors are in head->err. */
void httpd_read_head(struct MHD_Connection *connection, struct head *head);

/* Marks `head` as broken if the version needs a Host that is absent, or if the target has a NUL.
 * `version` must be the pointer that on_request has received. */
void httpd_check_line(struct head *head, const char *target_end, const char *version);

#endif
