/*
 * core_list.h - returns one page of names from the registry.
 *
 * Invariant: a page, including its addresses, shows one state of the registry. A client that
 * follows `next` sees each name that stays registered meanwhile exactly once.
 *
 * Threads: the core thread, which it blocks for at most SERVICE_PAGE_SCAN_MAX entries. Memory: the
 * caller frees the page with free().
 */
#ifndef CALLSIGN_CORE_LIST_H
#define CALLSIGN_CORE_LIST_H

#include <stdint.h>

#include "service.h"

struct service_page *core_list(const struct registry *r, uint64_t env_id,
                               const struct service_list *list);

#endif
