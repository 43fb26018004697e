/*
 * resolver.h - the addresses of one host name.
 *
 * getaddrinfo() may take half a minute and cannot be ended, so it runs in a thread of its own,
 * which nobody waits for. The addresses that were found last stay in use while no name server
 * answers.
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

/* NULL without memory, or if the name is too long. */
struct resolver *resolver_new(const char *host, uint16_t port);
/* Returns immediately. NULL-safe. */
void resolver_free(struct resolver *r);

/* Starts to look the name up, unless that is already going on. */
void resolver_ask(struct resolver *r);
/* Waits until no look-up is going on. False: the time is over. */
bool resolver_wait(struct resolver *r, uint64_t timeout_ms);
/* Why the last look-up failed; "": it did not, or none has ended. */
void resolver_get_why(struct resolver *r, char ret_why[RESOLVER_WHY_MAX]);

/* The number of addresses that are known. */
unsigned resolver_count(struct resolver *r);
/* Address number i, counted from the preferred one. False: there are fewer. */
bool resolver_get(struct resolver *r, unsigned i, struct sockaddr_storage *ret_address);
/* `address` did not work: prefers the next one. */
void resolver_avoid(struct resolver *r, const struct sockaddr_storage *address);
/* Prefers `address`, if it is known. */
void resolver_prefer(struct resolver *r, const struct sockaddr_storage *address);
/* Adds an address from earlier, if none is known. */
void resolver_remember(struct resolver *r, const struct sockaddr_storage *address);

#endif
