/*
 * front.h - the gateway's HTTP server, and the guards that come before all routes.
 *
 * Each client gets the rights of the gateway's token. So the server listens only on loopback,
 * refuses web pages of other sites (http/site.h), and can require a secret.
 *
 * Threads: one for each connection. Memory: about 50 KiB for each; bodies and responses count
 * towards the budget of task.h.
 */
#ifndef CALLSIGN_CONSUL_FRONT_H
#define CALLSIGN_CONSUL_FRONT_H

#include "base/listen.h"
#include "consul/pair.h"

struct consul_config;

struct front_server {
    struct store *store;
    const struct routes_table *tables;
    unsigned connections_max;
    bool has_secret;
    uint8_t secret_digest[PAIR_DIGEST_SIZE];
    struct listen listen;
    struct MHD_Daemon *daemons[LISTEN_MAX];
};

/* Reads the secret, raises the limit of open files, and opens the sockets. Fails with 400 for a
 * wrong option, else with 500; then there is nothing to close. */
bool front_open(struct front_server *f, struct task *t, const struct consul_config *config);

/* Begins to accept connections. The tables must last until front_close(). */
bool front_serve(struct front_server *f, struct task *t, const struct routes_table *tables);

/* Closes all connections, and waits for their handlers. */
void front_close(struct front_server *f);

#endif
