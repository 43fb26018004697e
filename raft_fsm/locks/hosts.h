/*
 * hosts.h - the table of known hosts. registry_hosts.h decides which hosts are known.
 *
 * Invariants
 *   1. The hosts are sorted by name, and no two have the same name.
 *   2. There are at most HOSTS_MAX. A further one replaces the first with the lowest used_ms.
 *   3. Each name is one that a drain could have.
 *
 * Threads: one at a time; a view has a copy of the array.
 * Memory: about 150 bytes for each host.
 */
#ifndef CALLSIGN_RAFT_FSM_HOSTS_H
#define CALLSIGN_RAFT_FSM_HOSTS_H

#include <stdint.h>

#include "base/err.h"
#include "raft_fsm/commands/command_singleton.h"

struct findings;

/* Both are part of the format. */
enum { HOSTS_MAX = 2048, HOSTS_ITEM_BYTES_MAX = 1 + SINGLETON_HOST_MAX + 16 };

/* It has no pointers, so it may be copied. */
struct known_host {
    uint64_t seen_ms; /* the leader's wall clock when it was last seen; never 0 */
    uint64_t used_ms; /* the log time of that moment, which never steps back */
    uint8_t name_len;
    char name[SINGLETON_HOST_MAX];
};

/* An empty table is all zero. */
struct hosts {
    struct known_host *at; /* owned */
    unsigned count;
    uint64_t digest;
};

/* The string is borrowed from the host. */
static inline struct singleton_text hosts_name_of(const struct known_host *h)
{
    return (struct singleton_text){h->name, h->name_len};
}

void hosts_fini(struct hosts *t);

/* Sets the times of the host, and adds it if it is new. Returns false if that changes nothing, as
 * with a name that no drain could have. */
bool hosts_see(struct hosts *t, struct singleton_text name, uint64_t seen_ms, uint64_t used_ms);

void hosts_write(const struct known_host *h, struct buf *out);
/* Reads and adds one host. Returns ERR_MALFORMED if it is not valid, is newer than `log_time_ms`,
 * does not follow the last one, or is one too many. */
enum err hosts_read(struct hosts *t, struct cursor *in, uint64_t log_time_ms);

/* Compares all derived data with the hosts, for invariants.h. */
void hosts_verify(const struct hosts *t, struct findings *f);

#endif
