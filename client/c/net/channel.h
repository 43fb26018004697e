/*
 * channel.h - sends requests to endpoints, one at a time, and keeps the connection to the last one.
 *
 * Invariants
 *   1. An attempt ends at its timeout, including name resolution.
 *   2. Redirects are not followed and no proxy is used: a status always comes
 *      from the endpoint.
 *   3. CHANNEL_UNREACHABLE means that no byte of the request has reached the cluster.
 *   4. A request that is refused with 401 or 403 over a kept connection is sent again if the file
 *      has another token now.
 *   5. A token is sent only over TLS or to a loopback address, unless the configuration allows
 *      more.
 *
 * Threads: one at a time for each channel. Memory: the body of a response has at
 * most CHANNEL_BODY_MAX bytes, its headers 64 KiB.
 */
#ifndef CALLSIGN_CLIENT_NET_CHANNEL_H
#define CALLSIGN_CLIENT_NET_CHANNEL_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "client/c/net/attempt.h"

struct channel;

/* `config` is borrowed until channel_free(). Returns NULL if out of memory. */
struct channel *channel_new(const struct channel_config *config);
/* Like channel_new(), with the configuration of `ch`. */
struct channel *channel_new_like(const struct channel *ch);
void channel_free(struct channel *ch);

/* Sends a request. If there is no valid response, "endpoint: reason" is
 * appended to `ret_why` (CHANNEL_WHY_MAX bytes). */
enum channel_attempt channel_try(struct channel *ch, const char *endpoint,
                                 const struct channel_request *request, uint64_t timeout_ms,
                                 char *ret_why);

/* Returns the number of addresses of an endpoint, at least 1. After a failure, the next attempt
 * uses the next address. Looks up a name that is not known yet, for at most timeout_ms. */
unsigned channel_addresses(struct channel *ch, const struct host *host, uint64_t timeout_ms);

enum channel_course { CHANNEL_SAME_ADDRESS, CHANNEL_ELSEWHERE };

/* If the last endpoint of `other` has a host name: the next connection of `ch` begins with the
 * address that `other` has used, or with the one after it. */
void channel_steer(struct channel *ch, const struct channel *other, enum channel_course course);

/* Moves the connection from `from`, which can only be freed afterwards, and prefers its address. No
 * other thread may interrupt either channel meanwhile. */
void channel_take_connection(struct channel *ch, struct channel *from);
/* Whether the channel has a connection or an unfinished handshake with the endpoint. */
bool channel_is_at(const struct channel *ch, const char *endpoint);
/* When the last attempt began. */
uint64_t channel_used_ms(const struct channel *ch);
void channel_disconnect(struct channel *ch);

const struct channel_answer *channel_answer(const struct channel *ch);
void channel_forget_answer(struct channel *ch);
/* Forgets a response of another cluster, and closes its connection. */
void channel_reject_answer(struct channel *ch);
void channel_swap_answers(struct channel *a, struct channel *b);

/* Whether the last response has that media type; parameters are ignored. */
bool channel_is_type(const struct channel *ch, const char *type);

/* The time of the server in the last response, in seconds since 1970; 0: not known. */
int64_t channel_date(const struct channel *ch);

/* Appends "endpoint: status reason" to `why` (CHANNEL_WHY_MAX bytes), cut if it does not fit. */
void channel_explain(char *why, const char *endpoint, const char *reason, long status);

/* Records when the certificates of later connections expire. */
void channel_keep_certificate(struct channel *ch);
/* The earliest expiry in the chain of the last connection, even if it is not trusted, in seconds
 * since 1970; 0: not known. */
int64_t channel_certificate_end(const struct channel *ch);
/* The last certificate of that chain, PEM; borrowed until the next connection. NULL: not known. */
const char *channel_last_certificate(const struct channel *ch);

/* Ends the current attempt, and all later ones until channel_resume(). Any thread may call it. */
void channel_interrupt(struct channel *ch);
void channel_resume(struct channel *ch);

/* Two buffers in which the caller builds requests. */
struct text_buf *channel_target(struct channel *ch);
struct text_buf *channel_body(struct channel *ch);

/* Initialises libcurl on the first call. Returns false if that failed. */
bool channel_start_library(void);

#endif
