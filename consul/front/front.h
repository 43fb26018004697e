/*
 * front.h - the gateway's HTTP server, and the guards that come before all routes.
 *
 * Each client gets the rights of the gateway's token. So the server refuses web pages of other
 * sites, and can require a secret. Beyond loopback it needs TLS and that secret, or --insecure.
 *
 * Threads: one for each connection. Memory: about 50 KiB for each; bodies and responses count
 * towards the budget of task.h.
 */
#ifndef CALLSIGN_CONSUL_FRONT_H
#define CALLSIGN_CONSUL_FRONT_H

#include "base/listen.h"
#include "consul/front/lobby.h"

struct consul_config;
struct task;

struct front_server {
    struct store *store;
    const struct routes_table *tables;
    const struct consul_config *config;
    bool is_loopback;
    struct lobby lobby;
    struct listen listen;
    struct MHD_Daemon *daemons[LISTEN_MAX];
};

/* Reads the secret and the certificate, raises the limit of open files, and opens the sockets.
 * Fails with 400 for a wrong option, else with 500; then there is nothing to close. The options
 * must last until front_close(). */
bool front_open(struct front_server *f, struct task *t, const struct consul_config *config);

/* Begins to accept connections. The tables must last until front_close(). */
bool front_serve(struct front_server *f, struct task *t, const struct routes_table *tables);

/* Cuts slow connections. Call it several times a second. */
void front_tick(struct front_server *f);

/* Reads the secret and the certificate again, and logs the result. */
void front_reload(const struct front_server *f);

/* Closes all connections, and waits for their handlers. */
void front_close(struct front_server *f);

#endif
