/*
 * config.h - the settings of the HTTP side.
 */
#ifndef CALLSIGN_HTTP_CONFIG_H
#define CALLSIGN_HTTP_CONFIG_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct http_config {
    /* "127.0.0.1:8101", "[::1]:8101" or "host:8101". Port 0 selects any free port. */
    const char *listen_address;
    unsigned threads;           /* 1 to 16 */
    unsigned connections_max;   /* over all threads, without event streams and long polls */
    unsigned watch_streams_max; /* event streams and long polls, over all threads */
    uint32_t bookmark_ms;       /* an idle stream gets a bookmark this often */
    /* Places beyond the two limits, for clients that have few. */
    unsigned connections_reserve, streams_reserve;
    /* Limit for the connections from one address, over all threads. 0 means no limit. */
    unsigned connections_per_client;
    size_t held_bytes_max;           /* each thread's memory budget for bodies and responses */
    uint32_t request_timeout_ms;     /* how long a request may wait for the core */
    uint32_t header_timeout_ms;      /* a connection whose request takes longer to arrive is cut */
    uint32_t idle_timeout_ms;        /* a connection is closed after this time without a request */
    const char *raft_version;        /* shown by /version; NULL is shown as "unknown" */
    const char *cert_file;           /* the certificate (tls.h), or NULL for plain HTTP */
    const char *key_file;            /* the private key, or NULL if it is in cert_file */
    const char *token_file;          /* the tokens (token.h), or NULL if requests need none */
    bool is_managed;                 /* the cluster has its own CA (trust/ca.h) */
    uint32_t certificate_lifetime_s; /* the certificate lifetime that joining hosts are given */
    const char *audit_log;           /* the path of the audit log (auditlog.h), or NULL */
    const char *names;               /* host names, separated by commas (site.h); or NULL */
    bool own_hosts_only;             /* refuse unknown values of Host (site.h, rule 2) */
    const char *data_dir;            /* where backups are made (backup.h) */
    /* The URL that lunatic nodes are told to use. If NULL, it is derived from the Host header. */
    const char *advertise_url;
    /* The file with the key that signs the certificates of lunatic nodes. If NULL, the replicated
     * key is used. */
    const char *node_ca_key;
};

#endif
