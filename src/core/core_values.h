/*
 * core_values.h - copies values for SERVICE_VALUES.
 *
 * Threads: the core thread. Memory: the page, with up to list->bytes_max of keys and contents.
 */
#ifndef CALLSIGN_CORE_VALUES_H
#define CALLSIGN_CORE_VALUES_H

#include <stdint.h>

#include "service.h"

/* Returns the page that request->list selects. With request->lookup, it has as many of these keys
 * as fit, with revision 0 for one without a value. The caller calls free(). */
struct service_values *core_values_page(const struct registry *r,
                                        const struct service_request *request);

#endif
