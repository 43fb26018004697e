/*
 * node_doc.h - reads a node from the JSON response of a replica.
 *
 * Threads: pure functions. Memory: none of its own.
 */
#ifndef CALLSIGN_CLIENT_NODE_DOC_H
#define CALLSIGN_CLIENT_NODE_DOC_H

#include <stdbool.h>

#include "client/callsign.h"

struct json_doc;

/* Returns false if the value is not a node. *ret_info is changed even then. */
bool node_doc_read(const struct json_doc *doc, unsigned node, struct callsign_node_info *ret_info);

/* Like node_doc_read(), for a node in a list of names. Such a node has only its id, address and
 * attributes. */
bool node_doc_read_brief(const struct json_doc *doc, unsigned node,
                         struct callsign_node_info *ret_info);

#endif
