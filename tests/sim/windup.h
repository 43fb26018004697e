/*
 * windup.h - checks that the waiters of locks are served once the faults have ended.
 *
 * No session sends heartbeats any more. Until its lease ends, each one that is not silent lists its
 * tickets, releases all but those that wait, and polls for news. So names pass along their queues.
 * An operator resumes all paused names.
 * It is a failure if a poll stays unanswered although its node has been granted a lock, or if the
 * node's waiters stay passed over.
 */
#ifndef CALLSIGN_TESTS_SIM_WINDUP_H
#define CALLSIGN_TESTS_SIM_WINDUP_H

#include <stdbool.h>
#include <stdint.h>

#include "base/err.h"
#include "clients_locks.h"

struct world;

enum windup_step { WINDUP_NONE, WINDUP_LISTS, WINDUP_RELEASES, WINDUP_POLLS };

struct windup_session {
    enum windup_step step; /* of its last request */
    bool done;
    enum err err;
    uint64_t owed_us; /* since when its poll should have had an effect; 0: it need not */
};

struct windup {
    struct windup_session at[CLIENTS_SESSIONS];
    bool may_resume; /* no resume is under way */
    bool ended;
};

void windup_begin(struct world *w);
/* Disconnects the polls. */
void windup_end(struct world *w);

#endif
