#include "raft_fsm/feature.h"

#define FEATURE(name, level, what)                                                                 \
    _Static_assert((level) > FEATURE_LEVEL_RELEASED && (level) <= FEATURE_LEVEL_MAX,               \
                   "the level of " #name);
#include "raft_fsm/feature.def"
#undef FEATURE

unsigned feature_level(enum feature f)
{
    static const unsigned levels[] = {
#define FEATURE(name, level, what) [FEATURE_##name] = (level),
#include "raft_fsm/feature.def"
#undef FEATURE
    };

    return levels[f];
}
