/*
 * Local mode uses the registry of a replica (raft_fsm/registry/registry.h), and so its rules. Each
 * call becomes a command, and the verdict of the registry becomes the response.
 */
#include "client/c/local/local.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/random.h>
#include <time.h>

#include "base/buf.h"
#include "base/clock.h"
#include "base/thread.h"
#include "client/c/call.h"
#include "client/c/local/local_state.h"
#include "raft_fsm/feature.h"

enum {
    CHANGES_MIN = 4096,              /* minimum number of changes stored for watches */
    CHANGES_CHUNK_BYTES = 15 * 1024, /* with its header a little less than 16 KiB */
    /* Memory of one change: a path of new tree nodes of 1.6 KiB, for 2^32 names in nodes that are a
     * quarter full, and one of each other object, with the longest name. */
    CHANGE_BYTES = 36 * 1024,
    /* Enough for each of: an empty registry with its history; the index of claims, which is made
     * for the first claim; the encoded operations of a batch. */
    ONCE_BYTES = 640 * 1024,
    /* Delay before retrying to end a lease or claim after memory ran out. */
    RETRY_MS = 100,
};

static bool make_registry(struct local *l)
{
    const struct command level = {.op = COMMAND_LEVEL, .origin.level = FEATURE_LEVEL_MAX};
    uint8_t hash_key[16] = {0};

    if (getrandom(hash_key, sizeof(hash_key), GRND_NONBLOCK) < 0) {
        hash_key[0] = 1; /* a predictable key affects only speed */
    }
    if (!local_heap_reserve(ONCE_BYTES)) {
        return false;
    }
    l->registry = registry_new(hash_key);
    l->history = history_new(CHANGES_MIN, CHANGES_CHUNK_BYTES);
    registry_set_history(l->registry, l->history);
    return local_apply(l, &level).err == ERR_OK;
}

struct local *local_new(void)
{
    struct local *l = calloc(1, sizeof(*l));
    bool made;

    if (l == NULL) {
        return NULL;
    }
    (void)pthread_mutex_init(&l->lock, NULL);
    thread_cond_init(&l->wake);
    list_init(&l->waiters);
    l->expires_ms = UINT64_MAX;
    local_lock(l);
    made = make_registry(l);
    local_unlock(l);
    if (!made) {
        local_free(l);
        return NULL;
    }
    return l;
}

void local_free(struct local *l)
{
    if (l != NULL) {
        local_heap_fini(&l->heap);
        (void)pthread_cond_destroy(&l->wake);
        (void)pthread_mutex_destroy(&l->lock);
        free(l);
    }
}

/* --- The lock -------------------------------------------------------------------- */

bool local_lasts(struct local *l, uint64_t end_ms, uint64_t now)
{
    const uint64_t next_ms = now < end_ms ? end_ms : now + RETRY_MS;

    if (next_ms < l->expires_ms) {
        l->expires_ms = next_ms;
        (void)pthread_cond_broadcast(&l->wake); /* waiting threads use the new time */
    }
    return now < end_ms;
}

static void enter(struct local *l)
{
    uint64_t now;

    local_heap_enter(&l->heap);
    if (l->expires_ms == UINT64_MAX) {
        return;
    }
    now = clock_now_ms();
    if (now >= l->expires_ms) {
        l->expires_ms = UINT64_MAX;
        local_node_expire(l, now);
        local_claim_expire(l, now);
    }
}

void local_lock(struct local *l)
{
    (void)pthread_mutex_lock(&l->lock);
    enter(l);
}

void local_unlock(struct local *l)
{
    (void)pthread_mutex_unlock(&l->lock);
}

void local_wait(struct local *l, uint64_t until_ms)
{
    (void)transport_wait(&l->wake, &l->lock, MIN(until_ms, l->expires_ms));
    enter(l);
}

void local_wake(void *data)
{
    struct local *l = data;

    (void)pthread_mutex_lock(&l->lock);
    (void)pthread_cond_broadcast(&l->wake);
    local_unlock(l);
}

/* --- Commands and answers ----------------------------------------------------------- */

/* The maximum that a command allocates. A full hash table doubles; it takes less than a quarter of
 * the memory of its objects. */
static size_t bytes_needed(const struct local *l, const struct command *c)
{
    return ONCE_BYTES + (1 + c->ops.count) * CHANGE_BYTES + l->heap.taken / 2;
}

struct verdict local_apply(struct local *l, const struct command *c)
{
    struct verdict v = {.err = ERR_SYSTEM};

    if (local_heap_reserve(bytes_needed(l, c))) {
        registry_apply(l->registry, c, 0, &v);
        history_commit(l->history, registry_revision(l->registry));
        if (v.changed || command_claims(c->op)) {
            (void)pthread_cond_broadcast(&l->wake);
        }
    }
    return v;
}

enum callsign_result local_end(struct local *l, struct callsign_answer *a, enum err err)
{
    if (err == ERR_SYSTEM) {
        (void)call_finish(a, CALLSIGN_FAILED, "no_memory", "out of memory");
    } else if (err != ERR_OK) {
        (void)call_finish(a, call_result_of(err_http_status(err), err_code(err)), err_code(err),
                          err_text(err));
    }
    a->has_revision = true;
    a->revision = registry_revision(l->registry);
    atomic_store(&l->seen, a->revision);
    local_unlock(l);
    return a->result;
}

void local_copy_entry(const struct entry *from, struct callsign_entry *ret_entry)
{
    ret_entry->node_id = from->owner.node_id;
    ret_entry->process_id = from->owner.process_id;
    ret_entry->env_id = from->env_id;
    ret_entry->revision = from->owner.revision;
    memcpy(ret_entry->name, from->name, from->name_len);
    ret_entry->name[from->name_len] = '\0';
}

void local_show(struct callsign_answer *a, uint64_t env_id, const char *name,
                const struct owner *owner)
{
    const struct entry e = {env_id, name, strlen(name), *owner};

    a->has_entry = true;
    local_copy_entry(&e, &a->entry);
}

/* --- Writes --------------------------------------------------------------------------- */

static struct command command_of(const struct callsign_op *op)
{
    static const enum command_op ops[] = {[CALLSIGN_OP_PUT] = COMMAND_PUT,
                                          [CALLSIGN_OP_REMOVE] = COMMAND_REMOVE,
                                          [CALLSIGN_OP_GET] = COMMAND_GET};
    const bool has_owner = op->kind == CALLSIGN_OP_PUT || op->has_if_owner;
    struct command c = {
        .op = ops[op->kind], .env_id = op->env_id, .name = op->name, .name_len = strlen(op->name)};

    if (op->if_absent) {
        c.flags |= COMMAND_IF_ABSENT;
    }
    if (op->has_if_revision) {
        c.flags |= COMMAND_IF_REVISION;
        c.if_revision = op->if_revision;
    }
    if (op->has_if_owner) {
        c.flags |= COMMAND_IF_OWNER;
    }
    if (has_owner) {
        c.node_id = op->node_id;
        c.process_id = op->process_id;
    }
    return c;
}

void local_name_incarnation(struct command *c, uint64_t incarnation)
{
    if (incarnation != 0) {
        c->flags |= COMMAND_INCARNATION;
        c->incarnation = incarnation;
    }
}

static enum callsign_result write_name(struct local *l, const struct callsign_op *op,
                                       uint64_t incarnation, struct callsign_answer *a)
{
    struct command c = command_of(op);
    struct verdict v;

    local_name_incarnation(&c, incarnation);
    local_lock(l);
    v = local_apply(l, &c);
    a->created = v.created;
    if (v.has_owner) {
        local_show(a, op->env_id, op->name, &v.owner);
    }
    return local_end(l, a, v.err);
}

enum callsign_result local_put(struct local *l, const struct callsign_put *p,
                               struct callsign_answer *a)
{
    const struct callsign_op op = {.kind = CALLSIGN_OP_PUT,
                                   .if_absent = p->if_absent,
                                   .has_if_revision = p->has_if_revision,
                                   .env_id = p->env_id,
                                   .name = p->name,
                                   .node_id = p->node_id,
                                   .process_id = p->process_id,
                                   .if_revision = p->if_revision};

    return write_name(l, &op, p->incarnation, a);
}

enum callsign_result local_remove(struct local *l, const struct callsign_remove *r,
                                  struct callsign_answer *a)
{
    const struct callsign_op op = {.kind = CALLSIGN_OP_REMOVE,
                                   .has_if_revision = r->has_if_revision,
                                   .has_if_owner = r->has_if_owner,
                                   .env_id = r->env_id,
                                   .name = r->name,
                                   .node_id = r->if_node_id,
                                   .process_id = r->if_process_id,
                                   .if_revision = r->if_revision};

    return write_name(l, &op, r->incarnation, a);
}

static void take_results(const struct callsign_batch *batch, const struct verdict_results *from,
                         struct callsign_op_result *ret_results)
{
    for (size_t i = 0; i < batch->ops_count; i++) {
        const struct callsign_op *op = &batch->ops[i];
        const struct verdict_result *r = &from->at[i];
        const struct entry e = {op->env_id, op->name, strlen(op->name), r->owner};

        ret_results[i] = (struct callsign_op_result){
            .result = r->err == ERR_OK ? CALLSIGN_DONE : CALLSIGN_NOT_FOUND,
            .created = r->created,
            .has_entry = r->has_owner};
        if (r->has_owner) {
            local_copy_entry(&e, &ret_results[i].entry);
        }
    }
}

/* Encodes the operations for the command. */
static struct verdict apply_batch(struct local *l, const struct callsign_batch *batch)
{
    struct verdict v = {.err = ERR_SYSTEM};
    struct command c = {.op = COMMAND_BATCH, .ops.count = (unsigned)batch->ops_count};
    struct buf ops;

    if (!local_heap_reserve(ONCE_BYTES)) {
        return v;
    }
    local_name_incarnation(&c, batch->incarnation);
    buf_init(&ops, COMMAND_ENCODED_MAX);
    for (size_t i = 0; i < batch->ops_count; i++) {
        const struct command op = command_of(&batch->ops[i]);

        command_ops_add(&ops, &op);
    }
    c.ops.bytes = ops.data;
    c.ops.len = ops.len;
    v = local_apply(l, &c);
    buf_fini(&ops);
    return v;
}

enum callsign_result local_batch(struct local *l, const struct callsign_batch *batch,
                                 struct callsign_op_result *ret_results, size_t *ret_refused_index,
                                 struct callsign_answer *a)
{
    const struct callsign_op *refused;
    struct verdict v;

    local_lock(l);
    v = apply_batch(l, batch);
    refused = &batch->ops[v.refused_at];
    if (v.has_owner) {
        local_show(a, refused->env_id, refused->name, &v.owner);
    }
    if (v.err == ERR_OK) {
        if (ret_results != NULL) {
            take_results(batch, v.results, ret_results);
        }
        verdict_drop_results(&v);
    }
    if (local_end(l, a, v.err) == CALLSIGN_REFUSED) {
        *ret_refused_index = v.refused_at;
        (void)snprintf(a->message, sizeof(a->message), "operation %u: %s", v.refused_at,
                       err_text(v.refused_by));
    }
    return a->result;
}
