/*
 * value_doc.h - the array `values` in the response to a list or lookup of values.
 *
 * Threads: none of its own. Memory: one value, during a visit.
 */
#ifndef CALLSIGN_CLIENT_VALUE_DOC_H
#define CALLSIGN_CLIENT_VALUE_DOC_H

#include "client/callsign.h"

struct call;
struct json_doc;

/* Returns false if `node` is not a value of that environment. Its bytes are not checked. */
bool value_doc_read_key(const struct json_doc *doc, unsigned node, uint64_t env_id,
                        char ret_key[CALLSIGN_NAME_MAX + 1]);

/* Returns false if the response is a raw page whose sizes do not add up to its bytes. */
bool value_doc_check_raw_values(const struct call *call);

/* Visits the values in the response, and skips each null. Returns false if `visit` does, or if
 * bytes cannot be decoded; then the result of the call becomes FAILED. */
bool value_doc_visit(struct call *call, bool keys_only, callsign_value_cb visit, void *data);

#endif
