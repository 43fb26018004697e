#include "raft_fsm/registry/registry_identity.h"

#include <string.h>

#include "raft_fsm/registry/registry_internal.h"

void registry_identity_replace(struct registry *r, const uint8_t identity[COMMAND_IDENTITY_BYTES])
{
    if (r->origin.founded) {
        memcpy(r->origin.identity, identity, sizeof r->origin.identity);
    }
}
