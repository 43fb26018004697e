/*
 * local_mirror.h - what mirrors need of a registry in this process.
 *
 * Threads: any number. Memory: none.
 */
#ifndef CALLSIGN_CLIENT_LOCAL_LOCAL_MIRROR_H
#define CALLSIGN_CLIENT_LOCAL_LOCAL_MIRROR_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

struct callsign_watch;
struct local;

/* The last revision that a call has returned. */
atomic_uint_fast64_t *local_seen(struct local *l);

/* Whether no name of the watch has changed after that revision, up to *ret_revision, the current
 * one. False also if that is not known any more. */
bool local_is_unchanged(struct local *l, const struct callsign_watch *watch, uint64_t after,
                        uint64_t *ret_revision);

#endif
