#include "peer/greeting.h"

#include <string.h>
#include <sys/param.h>

#include "raft_fsm/feature.h"

const struct greeting greeting_released = {.level = FEATURE_LEVEL_RELEASED, .has_data = true};

bool greeting_same(const struct greeting *a, const struct greeting *b)
{
    return a->level == b->level && a->has_data == b->has_data && a->founded == b->founded &&
           memcmp(a->identity, b->identity, sizeof a->identity) == 0;
}

const char *greeting_judge(const struct greeting *own, unsigned cluster_level,
                           const struct greeting *theirs)
{
    if (own->founded && theirs->founded &&
        memcmp(own->identity, theirs->identity, sizeof own->identity) != 0) {
        return GREETING_OTHER_IDENTITY;
    }
    if (theirs->level < MIN(own->level, FEATURE_LEVEL_OLDEST) || theirs->level < cluster_level) {
        return GREETING_TOO_OLD;
    }
    if (cluster_level >= feature_level(FEATURE_SEALED) && theirs->has_data && !theirs->founded) {
        return GREETING_FOREIGN_DATA;
    }
    return NULL;
}
