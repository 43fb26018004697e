/*
 * connection.h - one connection to an endpoint. libcurl connects and does TLS; the caller
 * sends and receives the bytes of HTTP.
 *
 * Invariants
 *   1. Connecting ends at its timeout, including name resolution.
 *   2. No proxy is used.
 *   3. If the configuration has a token, there is no connection without TLS to another machine,
 *      unless it allows that. Each address is checked before anything is sent to it.
 *   4. All addresses of a host name are tried, beginning with the one that worked last. Known
 *      addresses are tried without waiting for a name server.
 *   5. After connection_interrupt() nothing is sent or received, and no connection is made,
 *      until connection_resume().
 *   6. A TLS handshake that has run out of time is continued by the next connection_open().
 *
 * Threads: one at a time, except for connection_interrupt(). Memory: that of libcurl.
 */
#ifndef CALLSIGN_CLIENT_NET_CONNECTION_H
#define CALLSIGN_CLIENT_NET_CONNECTION_H

#include <curl/curl.h>
#include <pthread.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/socket.h>
#include <sys/types.h>

struct channel_alarm;
struct channel_config;
struct host;
struct resolver;

enum {
    CONNECTION_END = 0,
    CONNECTION_LATER = -1,  /* try again later */
    CONNECTION_BROKEN = -2, /* the connection failed */
};

struct connection {
    const struct channel_config *config;
    CURL *curl;   /* owns the connection; NULL: there is none */
    CURLM *multi; /* runs `curl` */
    /* The alarm of the current attempt, or NULL. It is cleared when the first byte arrives. */
    struct channel_alarm *alarm;
    char *endpoint;               /* URL of the connected endpoint */
    struct host *target;          /* the last endpoint; this reference keeps `host` alive */
    struct resolver *host;        /* resolver of the last endpoint; NULL for an IP address */
    struct sockaddr_storage to;   /* the last address that was tried, if `host` is set */
    struct sockaddr_storage hint; /* address to try first next time; unset if its family is 0 */
    bool skips_hint;              /* begin with the address after `hint` instead */
    uint64_t used_ms;             /* when the last request began */
    unsigned switches;            /* as in that request */
    uint64_t handshake_ms;        /* time that an unfinished handshake has left; 0: there is none */
    bool is_tls;                  /* libcurl has to read and write */
    uint64_t block_ms;            /* receive timeout of the socket; 0: none */
    bool untrusted;               /* the last attempt failed because of TLS */
    bool guarded;                 /* the last attempt failed because of the token */
    bool accepted;          /* a socket of the last attempt was connected when it was closed */
    bool stalled;           /* the last attempt timed out in the TLS handshake */
    bool unresolved;        /* the last attempt found no address for the host name */
    bool starved;           /* the last attempt lacked descriptors, memory or its TLS files */
    bool tried;             /* an address of the last attempt may receive the token */
    bool keeps_certificate; /* later connections record certificate_end */
    /* The earliest expiry in the certificate chain, in seconds since 1970, or 0 if unknown. */
    int64_t certificate_end;
    char *last_certificate; /* the last certificate of that chain in PEM, or NULL */
    pthread_mutex_t lock;   /* protects the next two members */
    int fd;                 /* the socket, or -1 */
    bool interrupted;
    char error[CURL_ERROR_SIZE]; /* why the last attempt failed */
};

/* `config` is borrowed. */
void connection_init(struct connection *c, const struct channel_config *config);
void connection_fini(struct connection *c);

/* Lets the next connection to its endpoint use the addresses of `host`, which it retains. */
void connection_share_host(struct connection *c, struct host *host);
/* Opens a new connection in place of the current one. Returns false if connecting fails. */
bool connection_open(struct connection *c, const char *endpoint, uint64_t timeout_ms);
void connection_close(struct connection *c);
/* The last address was connected, but is of no use now. If its host has others, closes the
 * connection, and the next one goes to another address. */
void connection_avoid(struct connection *c);
/* The number of addresses of an endpoint, at least 1. Looks up a name that is not known yet, for at
 * most timeout_ms. */
unsigned connection_addresses(struct connection *c, const struct host *host, uint64_t timeout_ms);

/* Whether there is an open connection to `endpoint` that can take a request: it has received
 * nothing since the last response. */
bool connection_is_idle(struct connection *c, const char *endpoint, uint64_t now_ms);

/* These functions return the number of bytes, CONNECTION_END, CONNECTION_LATER or
 * CONNECTION_BROKEN. Sending never blocks; receiving blocks for up to timeout_ms. */
ssize_t connection_send(struct connection *c, const char *bytes, size_t n);
ssize_t connection_receive(struct connection *c, char *ret_bytes, size_t size, uint64_t timeout_ms);

/* Waits until bytes can be sent or received, or the time is over. */
void connection_wait(const struct connection *c, uint64_t timeout_ms);

/* Wakes the thread that waits. Any thread may call it. */
void connection_interrupt(struct connection *c);
/* Allows connections again after an interrupt. */
void connection_resume(struct connection *c);

/* Rings the alarm if it is due, and shortens *wait_ms to the time until it is due again. Returns
 * false if the attempt has to end. */
bool connection_ring(struct connection *c, uint64_t now_ms, uint64_t *wait_ms);

#endif
