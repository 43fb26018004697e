/*
 * member_list.h - tells clients the addresses of the members: the header Callsign-Members and the
 * event `members` (docs/api/cluster.md).
 *
 * Invariants
 *   1. A client gets a list only if it has asked, was admitted, and has another version.
 *   2. A replica that is not up to date sends none. Versions have no order, so its list would
 *      replace a newer one.
 *
 * Threads: the HTTP thread of the host. Memory: none.
 */
#ifndef CALLSIGN_HTTP_MEMBER_LIST_H
#define CALLSIGN_HTTP_MEMBER_LIST_H

#include <stdbool.h>
#include <stdint.h>

#include "service.h"

struct buf;
struct exchange_host;

/* The addresses with their quotes, `self`, and the other fields. */
enum { MEMBER_LIST_BYTES_MAX = (SERVICE_MEMBERS_MAX + 1) * (SERVICE_ADDRESS_MAX + 2) + 256 };

/* Updates h->addresses, and returns it. */
const struct service_addresses *member_list_refresh(struct exchange_host *h);

/* Whether a client that has this version is to get the list. */
bool member_list_is_due(struct exchange_host *h, uint64_t known_version);

/* Appends the list as one line of JSON, for the client on the socket `fd`. */
void member_list_put(struct buf *out, const struct service_addresses *a, int fd);

#endif
