/*
 * resolver.h - the addresses of one host name.
 *
 * getaddrinfo() may take half a minute and cannot be cancelled, so it runs in a detached thread.
 * While no name server responds, the last known addresses stay in use.
 *
 * Threads: any. Memory: 3 KiB, which the thread frees if it ends after resolver_free(). This is
 * used in libcallsign as well and never ends the process.
 */
#ifndef CALLSIGN_BASE_RESOLVER_H
#define CALLSIGN_BASE_RESOLVER_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/socket.h>

enum { RESOLVER_ADDRESSES_MAX = 16, RESOLVER_HOST_MAX = 256, RESOLVER_WHY_MAX = 128 };

struct resolver;

/* Returns NULL if memory runs out or the name is too long. */
struct resolver *resolver_new(const char *host, uint16_t port);
/* Releases the resolver without waiting for a running lookup. `r` may be NULL. */
void resolver_free(struct resolver *r);

/* Starts a lookup, unless one is already running. */
void resolver_ask(struct resolver *r);
/* Waits until no lookup is running. Returns false on timeout. */
bool resolver_wait(struct resolver *r, uint64_t timeout_ms);
/* Copies the reason why the last lookup failed, or "" if it succeeded or none has finished. */
void resolver_get_why(struct resolver *r, char ret_why[RESOLVER_WHY_MAX]);

/* The number of addresses that are known. */
unsigned resolver_count(struct resolver *r);
/* Gets address number i, counted from the preferred one. Returns false if i is out of range. */
bool resolver_get(struct resolver *r, unsigned i, struct sockaddr_storage *ret_address);
/* Copies the addresses of one lookup, and returns their number. */
unsigned resolver_get_all(struct resolver *r,
                          struct sockaddr_storage ret_all[RESOLVER_ADDRESSES_MAX]);
/* Reports that `address` did not work. If it was preferred, the next address becomes preferred. */
void resolver_avoid(struct resolver *r, const struct sockaddr_storage *address);
/* Prefers `address`, if it is known. */
void resolver_prefer(struct resolver *r, const struct sockaddr_storage *address);
/* Adds a previously saved address, unless an address is already known. */
void resolver_remember(struct resolver *r, const struct sockaddr_storage *address);

#endif
