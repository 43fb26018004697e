#include "core/core_runtimes.h"

#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/mem.h"
#include "core/core.h"
#include "raft_fsm/control/control.h"
#include "raft_fsm/registry/registry.h"
#include "raft_fsm/registry/registry_control.h"
#include "runtime_list.h"

static const struct registry *registry(const struct core *c)
{
    return c->consensus.fsm.registry;
}

/* --- Unused modules ---------------------------------------------------------------- */

/* If the removal failed, the next iteration tries again. */
static void on_removed(struct proposal *p, enum err err, const struct verdict *v)
{
    (void)err;
    (void)v;
    LIST_ENTRY(p, struct core_runtimes, removal)->removing = false;
}

static void propose_removal(struct core *c, const struct module *m)
{
    struct core_runtimes *k = &c->runtimes;

    k->removes = (struct command){.op = COMMAND_MODULE_REMOVE,
                                  .flags = COMMAND_IF_REVISION,
                                  .if_revision = m->used,
                                  .control.module_id = m->id};
    k->removal = (struct proposal){
        .command = &k->removes,
        .done = on_removed,
        .forwarded = true, /* never forward it: the next leader scans again */
        .place = PROPOSAL_CONSENSUS,
    };
    list_init(&k->removal.link);
    k->removing = consensus_propose(&c->consensus, &k->removal) == ERR_OK;
}

/* Removes one unused module after the other. While no node runs, all modules stay. */
static void remove_modules(struct core *c, uint64_t now_ms)
{
    const struct modules *modules = &registry_control(registry(c))->modules;
    struct core_runtimes *k = &c->runtimes;
    uint64_t oldest, limit;

    if (k->removing || now_ms < k->next_scan_ms) {
        return;
    }
    oldest = registry_control_oldest(registry(c));
    if (oldest == UINT64_MAX) {
        oldest = 0;
    }
    limit = MIN(oldest, k->oldest);
    for (unsigned i = 0; i < modules->count; i++) {
        if (modules->at[i].used < limit) {
            propose_removal(c, &modules->at[i]);
            return;
        }
    }
    k->oldest = oldest;
    k->next_scan_ms = now_ms + CORE_MODULES_SCAN_MS;
}

/* --- Nodes with the same address ------------------------------------------------------ */

/* Orders nodes by address, then by id. */
static int compare(const void *a, const void *b)
{
    const struct runtime_list_node *x = *(const struct runtime_list_node *const *)a;
    const struct runtime_list_node *y = *(const struct runtime_list_node *const *)b;
    int order;

    if (x->address_len != y->address_len) {
        return x->address_len < y->address_len ? -1 : 1;
    }
    order = memcmp(x->address, y->address, x->address_len);
    if (order != 0) {
        return order;
    }
    if (x->runtime.id == y->runtime.id) {
        return 0;
    }
    return x->runtime.id < y->runtime.id ? -1 : 1;
}

static bool is_same_address(const struct runtime_list_node *x, const struct runtime_list_node *y)
{
    return x->address_len == y->address_len && memcmp(x->address, y->address, x->address_len) == 0;
}

/* Finds nodes that started since the last runtime list, and reports older nodes with the same
 * address. */
static void note_rivals(struct core *c, const struct runtime_list *made)
{
    const struct runtime_list_node **up = mem_zalloc(made->count + 1, sizeof *up);
    const uint64_t since = c->runtimes.seen_revision;
    unsigned count = 0, started = 0;

    for (unsigned i = 0; i < made->count; i++) {
        if (made->at[i].up && made->at[i].address_len > 0) {
            up[count++] = &made->at[i];
            if (made->at[i].revision > since) {
                started++;
            }
        }
    }
    if (started > 0) {
        qsort(up, count, sizeof *up, compare);
        for (unsigned i = 1; i < count; i++) {
            /* Older nodes with this address were already reported when up[i - 1] started. */
            if (up[i]->revision > since && is_same_address(up[i], up[i - 1])) {
                leases_note_rival(&c->leases, up[i - 1]->runtime.id);
            }
        }
    }
    free(up);
}

/* --- Turns ------------------------------------------------------------------------------ */

/* Nodes that started under an earlier leader are not checked for duplicate addresses, because a
 * heartbeat may have been lost during the change of leader. */
static void begin_term(struct core *c, uint64_t now_ms)
{
    struct core_runtimes *k = &c->runtimes;

    k->term = c->leases.term;
    k->seen_revision = registry_revision(registry(c));
    k->next_scan_ms = now_ms + CORE_MODULES_SCAN_MS;
    k->oldest = 0;
}

static void make_runtime_list(struct core *c, uint64_t now_ms)
{
    struct core_runtimes *k = &c->runtimes;
    struct runtime_list *made = runtime_list_new(registry(c), registry_may_serve(registry(c)));

    k->made_ms = now_ms;
    k->seen_version = registry_control_version(registry(c));
    k->seen_enabled = made->enabled;
    if (leases_leads(&c->leases)) {
        note_rivals(c, made);
        k->seen_revision = made->revision;
    }
    c->env.runtime_list(c->env.data, made);
}

bool core_runtimes_turn(struct core *c)
{
    struct core_runtimes *k = &c->runtimes;
    const uint64_t now_ms = c->env.now_ms(c->env.data);

    if (k->term != c->leases.term) {
        begin_term(c, now_ms);
    }
    if (leases_leads(&c->leases)) {
        remove_modules(c, now_ms);
    }
    if (k->seen_version == registry_control_version(registry(c)) &&
        k->seen_enabled == registry_may_serve(registry(c))) {
        return false;
    }
    if (now_ms - k->made_ms < CORE_RUNTIME_LIST_MS) {
        return true;
    }
    make_runtime_list(c, now_ms);
    return false;
}

void core_runtimes_init(struct core_runtimes *k)
{
    *k = (struct core_runtimes){.seen_version = UINT64_MAX};
}
