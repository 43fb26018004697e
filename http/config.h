/*
 * config.h - the settings of the HTTP side.
 */
#ifndef CALLSIGN_HTTP_CONFIG_H
#define CALLSIGN_HTTP_CONFIG_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct http_config {
    const char *listen_address; /* "127.0.0.1:8101", "[::1]:8101", "host:8101"; port 0: any free */
    unsigned threads;           /* 1 to 16 */
    unsigned connections_max;   /* over all threads, without event streams */
    unsigned watch_streams_max; /* event streams and long polls, over all threads */
    uint32_t bookmark_ms;       /* an idle stream gets a bookmark this often */
    unsigned connections_per_client; /* from one address, over all threads; 0: no such limit */
    size_t held_bytes_max;           /* of bodies and responses in memory, for each thread */
    uint32_t request_timeout_ms;     /* how long a request may wait for the core */
    uint32_t header_timeout_ms;      /* a connection whose request takes longer to arrive is cut */
    uint32_t idle_timeout_ms;        /* a connection without a request is closed */
    const char *raft_version;        /* for /version; NULL: "unknown" */
    const char *cert_file;           /* tls.h; NULL: plain HTTP */
    const char *key_file;            /* NULL: in cert_file */
    const char *token_file;          /* token.h; NULL: requests need no token */
    bool is_managed;                 /* the cluster has its own CA (trust/ca.h) */
    uint32_t certificate_lifetime_s; /* for hosts that join */
    const char *audit_log;           /* auditlog.h; NULL: none */
    const char *names;               /* host names, separated by commas (site.h); or NULL */
    bool own_hosts_only;             /* refuse unknown values of Host (site.h, rule 2) */
    const char *data_dir;            /* where backups are made (backup.h) */
    const char *advertise_url;       /* for lunatic nodes; NULL: from the header Host */
    const char *node_ca_key;         /* file with the key that signs their certificates; NULL: the
                                        replicated one */
};

#endif
