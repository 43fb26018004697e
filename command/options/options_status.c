#include "command/options/options.h"

#define ON(command) OPTIONS_ON(command)
#define SET(...)    OPTIONS_SET(__VA_ARGS__)
#define ON_WRITES                                                                                  \
    ON(PUT), ON(REMOVE), ON(BATCH), ON(CLAIM), ON(CLAIM_CONFIRM), ON(CLAIM_ABORT), ON(GROUP_JOIN), \
        ON(GROUP_LEAVE), ON(NODE_UP), ON(NODE_KEEP), ON(NODE_DOWN), ON(ENV_REMOVE),                \
        ON(MEMBER_ADD), ON(MEMBER_REMOVE), ON(MEMBER_LEAD), ON(SNAPSHOT_RESTORE),                  \
        ON(MEMBER_INVITE), ON(INVITATION_REVOKE), ON(TOKEN_CREATE), ON(TOKEN_REVOKE),              \
        ON(CA_ROTATE), ON(KUBERNETES_RESTORE), ON(VALUE_SET), ON(VALUE_REMOVE), ON(VALUE_IMPORT),  \
        ON(NODE_SWEEP), ON(FORGET), ON(MOVE), ON(PAUSE), ON(RESUME), ON(DRAIN), ON(UNDRAIN)
#define ON_FINDS                                                                                   \
    ON(GET), ON(REMOVE), ON(CLAIM_CONFIRM), ON(CLAIM_ABORT), ON(GROUP_LEAVE), ON(NODE_DOWN),       \
        ON(MEMBER_REMOVE), ON(MEMBER_INVITE), ON(INVITATION_REVOKE), ON(TOKEN_REVOKE),             \
        ON(VALUE_GET), ON(VALUE_REMOVE), ON(FORGET), ON(MOVE), ON(DRAIN), ON(UNDRAIN)

/* The texts are also in client/callsign.h and docs/libcallsign.3. */
const struct options_status options_statuses[] = {
    {0, SET(OPTIONS_ALL_EXCEPT(ON(DOCTOR))), "done"},
    {1, SET(ON_FINDS), "not found: the name is not registered, or the object does not exist"},
    {2, SET(OPTIONS_ALL_EXCEPT(ON(DOCTOR))),
     "invalid: the request or an option is wrong; a retry fails again"},
    {3, SET(ON_WRITES, ON(RUN_JOB), ON(CA_STATUS), ON(CA_UPDATE)),
     "refused: a condition was not met; the response has any current entry"},
    {4, SET(OPTIONS_ALL_EXCEPT(ON(DOCTOR), ON(GATEWAY))),
     "unavailable: no replica could serve the request; nothing was changed"},
    {5, SET(ON_WRITES, ON(RUN_JOB)),
     "unknown: the write may have taken effect, or may still; read the name to\nfind out"},
    {6, SET(OPTIONS_ALL_EXCEPT(ON(DOCTOR))),
     "failed: no memory, an unusable file, or a server that is not callsign;\nnothing was changed"},
    {7, SET(ON(GET)), "unchanged: nothing changed during the wait"},
};

const unsigned options_statuses_count = sizeof(options_statuses) / sizeof(options_statuses[0]);

const char options_doctor_statuses[] =
    "0 no problem; 1 a problem, but the cluster works; 4 the\ncluster does not work, or its "
    "responses are unreliable";

const char options_run_statuses[] =
    "that of the command, or 128 plus the number of the signal\nthat killed it; 127: it cannot be "
    "started; 4: it was stopped because the lease\nwas lost; 8: it was stopped because it was "
    "unhealthy; 124: it was stopped\nbecause of --max-time, or it succeeded, but left work that "
    "had to be stopped";

const char options_lock_statuses[] =
    "0 ok or paused; 1 no holder; 3 no standby, or\nthe holder is starting or stopping, or keeps "
    "changing;\n4 the state is not known, or the cluster cannot commit";

bool options_writes(enum options_command command)
{
    static const struct options_set writes = {ON_WRITES};

    return options_set_has(&writes, command);
}

bool options_is_destructive(const struct options *o)
{
    switch (o->command) {
    case OPTIONS_ENV_REMOVE:
    case OPTIONS_NODE_DOWN:
    case OPTIONS_NODE_SWEEP:
    case OPTIONS_MEMBER_REMOVE:
        return true;
    case OPTIONS_VALUE_REMOVE:
        return o->prefix != NULL;
    case OPTIONS_SNAPSHOT_RESTORE:
        return o->replace;
    default:
        return false;
    }
}
