/*
 * notice.h - an HTTPS server for a process whose replica cannot start yet.
 *
 * /livez gets 200, and each other request 503 not_caught_up. No body is read.
 *
 * Threads: one for each address, until notice_stop(). Memory: 64 connections of 16 KiB for each.
 */
#ifndef CALLSIGN_HTTP_SERVER_NOTICE_H
#define CALLSIGN_HTTP_SERVER_NOTICE_H

#include <stdint.h>

#include "base/listen.h"

#define NOTICE_HEADER "Callsign-Pod"

struct notice;

struct notice_config {
    const char *address;
    uint64_t replica_id;
    const char *identity; /* the key and the certificates, in PEM */
    const char *report;   /* the value of NOTICE_HEADER */
    const char *token;    /* only requests with it get the report; NULL: all do */
};

/* Copies what it needs of `config`. Returns NULL after a failure. */
struct notice *notice_start(const struct notice_config *config, char why[LISTEN_WHY_MAX]);
/* Closes the port and all connections. NULL-safe. */
void notice_stop(struct notice *n);

#endif
