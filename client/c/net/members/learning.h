/*
 * learning.h - what a client knows about the members of its cluster, and which lists it believes
 * (docs/internals/clients.md, "Members").
 *
 * Invariants
 *   1. `list` comes from a direct endpoint, or from one that was learned in that way.
 *   2. The first list names the own cluster, and no later one changes that.
 *
 * Threads: one at a time for a change. Memory: only the struct, which may be copied.
 */
#ifndef CALLSIGN_CLIENT_NET_MEMBERS_LEARNING_H
#define CALLSIGN_CLIENT_NET_MEMBERS_LEARNING_H

#include <stdbool.h>
#include <stddef.h>

#include "base/address.h"
#include "client/c/net/host.h"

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
    struct host_ips familiar; /* those of its name when that last led to the own cluster */
};

/* The caller sets `given_count` and the hosts, and the rest to zero. */
struct learning {
    struct learning_list own;  /* the last list of the own cluster, direct or not */
    struct learning_list list; /* the members that may be used */
    size_t given_count;
    struct learning_given given[LEARNING_GIVEN_MAX];
};

/* Reads the JSON of Callsign-Members. Returns false if it is malformed. */
bool learning_parse(const char *json, struct learning_list *ret_list);

/* Whether that JSON is a valid list of another cluster than `own`. */
bool learning_is_foreign(const char *json, const char *own);

bool learning_is_listed(const struct learning_list *list, const char *address);

/* Takes the JSON of Callsign-Members from given endpoint `from`. A higher number stands for a
 * learned endpoint. Returns whether anything has changed; a malformed list changes nothing, nor
 * does one of another cluster. */
bool learning_take(struct learning *l, size_t from, const char *json);

/* The value of Callsign-Members in a request to endpoint `to`, numbered as above. Borrowed. */
const char *learning_version(const struct learning *l, size_t to);

/* Whether a given endpoint is direct. */
bool learning_has_direct(const struct learning *l);
/* Whether that given endpoint is a former member. */
bool learning_is_former(const struct learning *l, size_t given);

/* Whether `host`, an address of that given endpoint, stands neither for a member nor for a proxy.
 * `json` is the list of another cluster that it has sent. */
bool learning_is_retired(const struct learning *l, size_t given, const struct host *host,
                         bool is_familiar, const char *json);

/* Whether a given endpoint is a host name. */
bool learning_has_names(const struct learning *l);
/* Notes the members that unused names lead to. Returns whether anything has changed. */
bool learning_match_names(struct learning *l);
/* Whether this address of a given name is familiar. */
bool learning_is_familiar(const struct learning *l, size_t given, const struct in6_addr *ip);
/* Whether a given name has a known address that is not. */
bool learning_has_unfamiliar(const struct learning *l);

/* Appends the state as a line of JSON, or nothing if there is no own cluster. */
void learning_save(const struct learning *l, struct text_buf *out);

/* Reads what was saved for the same given endpoints. Returns false, and changes nothing, if it is
 * malformed or was saved for others. */
bool learning_restore(struct learning *l, const char *json);

#endif
