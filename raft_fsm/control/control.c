#include "raft_fsm/control/control.h"

#include <string.h>

void control_fini(struct control *k)
{
    runtimes_fini(&k->runtimes);
    modules_fini(&k->modules);
    k->authority = (struct authority_record){0};
}

static uint64_t secret_digest(const struct control *k)
{
    return authority_digest(&k->authority) + k->runtimes.digest;
}

uint64_t control_digest(const struct control *k)
{
    return secret_digest(k) + k->modules.digest;
}

size_t control_view_bytes(const struct control *k)
{
    return k->runtimes.count * sizeof(struct runtime) + k->modules.count * sizeof(struct module);
}

void control_view_init(const struct control *k, struct control_view *view, void *memory)
{
    struct runtime *runtimes = memory;
    struct module *modules = (void *)(runtimes + k->runtimes.count);

    if (k->runtimes.count > 0) {
        memcpy(runtimes, k->runtimes.at, k->runtimes.count * sizeof runtimes[0]);
    }
    if (k->modules.count > 0) {
        memcpy(modules, k->modules.at, k->modules.count * sizeof modules[0]);
    }
    *view = (struct control_view){
        .authority = k->authority,
        .runtimes = runtimes,
        .runtimes_count = k->runtimes.count,
        .modules = modules,
        .modules_count = k->modules.count,
        .secret_digest = secret_digest(k),
    };
}
