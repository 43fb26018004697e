/*
 * learning.h - what a client knows about the members of its cluster, and which lists it believes
 * (docs/internals/clients.md, "Members").
 *
 * Invariant: the list comes from a direct endpoint, or from one that was learned in that way.
 *
 * Threads: one at a time for a change. Memory: only the struct, which may be copied.
 */
#ifndef CALLSIGN_CLIENT_NET_LEARNING_H
#define CALLSIGN_CLIENT_NET_LEARNING_H

#include <stdbool.h>
#include <stddef.h>

#include "base/address.h"

struct host;
struct text_buf;

enum {
    LEARNING_GIVEN_MAX = 16,
    LEARNING_MEMBERS_MAX = 15,
    LEARNING_VERSION_DIGITS = 16,
    LEARNING_CLUSTER_DIGITS = 32,
    LEARNING_SAVED_MAX = 16 << 10, /* bytes from learning_save() */
};

/* All zero if there is none. */
struct learning_list {
    char version[LEARNING_VERSION_DIGITS + 1];
    char cluster[LEARNING_CLUSTER_DIGITS + 1];
    size_t count;
    char addresses[LEARNING_MEMBERS_MAX][ADDRESS_TEXT_MAX];
};

struct learning_given {
    struct host *host; /* borrowed */
    bool is_direct;
    char version[LEARNING_VERSION_DIGITS + 1]; /* of its last list, or "" */
    char self[ADDRESS_TEXT_MAX];               /* the member that it last led to, or "" */
};

/* The caller sets `given_count` and the hosts, and the rest to zero. */
struct learning {
    struct learning_list list;
    size_t given_count;
    struct learning_given given[LEARNING_GIVEN_MAX];
};

/* Takes the JSON of Callsign-Members from given endpoint `from`. A higher number stands for a
 * learned endpoint. Returns whether anything has changed; a malformed list changes nothing. */
bool learning_take(struct learning *l, size_t from, const char *json);

/* The value of Callsign-Members in a request to endpoint `to`, numbered as above. Borrowed. */
const char *learning_version(const struct learning *l, size_t to);

/* Whether that given endpoint is a former member. */
bool learning_is_former(const struct learning *l, size_t given);

/* Appends the state as a line of JSON, or nothing if there is no list. */
void learning_save(const struct learning *l, struct text_buf *out);

/* Reads what was saved for the same given endpoints. Returns false, and changes nothing, if it is
 * malformed or was saved for others. */
bool learning_restore(struct learning *l, const char *json);

#endif
