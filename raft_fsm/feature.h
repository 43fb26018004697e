/*
 * feature.h - the features that a cluster may use, by its level (feature.def). registry_has() says
 * whether a cluster uses a feature.
 *
 * Threads: pure functions.
 */
#ifndef CALLSIGN_RAFT_FSM_FEATURE_H
#define CALLSIGN_RAFT_FSM_FEATURE_H

enum {
    FEATURE_LEVEL_RELEASED = 1, /* the level of a cluster that never raised it */
    /* The level of the previous release. Programs that do not support it are refused as peers, and
     * a cluster below it serves no clients. Lower levels remain for what clusters have stored. */
    FEATURE_LEVEL_OLDEST = 19,
    FEATURE_LEVEL_MAX = 19, /* the highest level in feature.def; this program understands it */
};

enum feature {
#define FEATURE(name, level, what) FEATURE_##name,
#include "raft_fsm/feature.def"
#undef FEATURE
};

/* The lowest level with this feature. */
unsigned feature_level(enum feature f);

#endif
