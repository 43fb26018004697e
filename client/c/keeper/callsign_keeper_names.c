/*
 * The names of a keeper.
 *
 * Lost names are registered in batches. A batch is refused as a whole if one of its names is not
 * free. The keeper then registers the names before that one in a batch, and that name alone, to
 * learn its holder. If all names are free, or all are taken, this needs few requests per name.
 *
 * After a restore, most names that count as lost are still registered. So the keeper first reads
 * them in batches, until it finds a missing one. It returns to reading when a name that it tries
 * to register turns out to be registered already.
 *
 * When a heartbeat says that another program may have changed names, the keeper looks them all up.
 * The end of the lease or a restore removes names too, and those are registered again. So a name is
 * reported only after a later heartbeat has shown that neither has happened.
 */
#include "client/c/keeper/keeper.h"

#include <string.h>
#include <sys/param.h>

#include "base/clock.h"

enum { CHECK_MIN_MS = 50 }; /* with less time left, a lookup waits until after the heartbeat */

static uint64_t incarnation_of(const struct callsign_keeper *k)
{
    return atomic_load(&k->incarnation);
}

void keeper_hurry(struct callsign_keeper *k)
{
    (void)pthread_mutex_lock(&k->lock);
    k->beat_now = true;
    (void)pthread_cond_signal(&k->wake);
    (void)pthread_mutex_unlock(&k->lock);
}

void keeper_note(struct callsign_keeper *k, const struct callsign_answer *a)
{
    if (a->result == CALLSIGN_REFUSED &&
        (strcmp(a->code, "node_down") == 0 || strcmp(a->code, "incarnation_ended") == 0)) {
        keeper_hurry(k);
    }
}

/* Whether the response shows that the process has the name, which a refusal can do as well. */
static bool has_name(const struct callsign_keeper *k, uint64_t process_id,
                     const struct callsign_answer *a)
{
    return a->has_entry && a->entry.node_id == k->node.node_id && a->entry.process_id == process_id;
}

/* Whether a replica has decided, and the same request would get the same response. */
static bool is_decided(const struct callsign_answer *a)
{
    return a->result != CALLSIGN_INVALID && callsign_outcome(a->result) == CALLSIGN_OUTCOME_DECIDED;
}

/* --- Calls of the program -------------------------------------------------------------------- */

enum callsign_result callsign_keeper_put(struct callsign_keeper *k, const struct callsign_put *put,
                                         struct callsign_answer *ret_answer)
{
    struct callsign_put own = *put;
    struct holding *i;

    if (!call_check(k->c, ret_answer, NULL, 0) || !call_check_name(ret_answer, put->name)) {
        return ret_answer->result;
    }
    i = holdings_take(&k->holdings, put->env_id, put->name);
    if (i == NULL) {
        return call_finish(ret_answer, CALLSIGN_FAILED, "no_memory", "out of memory");
    }
    /* Record the process first, so that the name is removed if the process exits meanwhile. */
    holdings_offer(&k->holdings, i, put->process_id);
    own.node_id = k->node.node_id;
    own.incarnation = incarnation_of(k);
    (void)callsign_put(k->c, &own, ret_answer);
    if (has_name(k, put->process_id, ret_answer)) {
        holdings_give(&k->holdings, i, put->process_id, HOLDING_KEPT);
    } else if (ret_answer->result == CALLSIGN_UNKNOWN) {
        holdings_give(&k->holdings, i, put->process_id, HOLDING_UNSURE);
    } else {
        holdings_give(&k->holdings, i, i->process_id, i->state);
    }
    keeper_note(k, ret_answer);
    return ret_answer->result;
}

enum callsign_result callsign_keeper_remove(struct callsign_keeper *k,
                                            const struct callsign_remove *remove,
                                            struct callsign_answer *ret_answer)
{
    struct callsign_remove own = *remove;
    enum holding_state state;
    struct holding *i;

    if (!call_check(k->c, ret_answer, NULL, 0) || !call_check_name(ret_answer, remove->name)) {
        return ret_answer->result;
    }
    i = holdings_take(&k->holdings, remove->env_id, remove->name);
    if (i == NULL) {
        return call_finish(ret_answer, CALLSIGN_FAILED, "no_memory", "out of memory");
    }
    own.if_node_id = k->node.node_id;
    own.incarnation = 0;
    if (remove->has_if_owner) {
        own.incarnation = incarnation_of(k);
    }
    (void)callsign_remove(k->c, &own, ret_answer);
    state = i->state;
    if (ret_answer->result == CALLSIGN_DONE || ret_answer->result == CALLSIGN_NOT_FOUND) {
        state = HOLDING_FORGOTTEN;
    } else if (ret_answer->result == CALLSIGN_UNKNOWN && state != HOLDING_FORGOTTEN &&
               state != HOLDING_ENDED) {
        state = HOLDING_UNSURE;
    }
    holdings_give(&k->holdings, i, i->process_id, state);
    keeper_note(k, ret_answer);
    return ret_answer->result;
}

/* Removes the name if its process still has it. Returns false after an error, which it writes to
 * `a`. */
static bool remove_ended(struct callsign_keeper *k, struct callsign *c, struct holding *i,
                         struct callsign_answer *a)
{
    const struct callsign_remove remove = {.env_id = i->env_id,
                                           .name = i->name,
                                           .has_if_owner = true,
                                           .if_node_id = k->node.node_id,
                                           .if_process_id = i->process_id,
                                           .incarnation = incarnation_of(k)};
    bool done;

    (void)callsign_remove(c, &remove, a);
    done = is_decided(a);
    holdings_give(&k->holdings, i, i->process_id, done ? HOLDING_FORGOTTEN : HOLDING_ENDED);
    return done;
}

enum callsign_result callsign_keeper_end_process(struct callsign_keeper *k, uint64_t process_id,
                                                 uint64_t *ret_removed,
                                                 struct callsign_answer *ret_answer)
{
    uint64_t removed = 0;

    if (!call_check(k->c, ret_answer, NULL, 0)) {
        return ret_answer->result;
    }
    holdings_end(&k->holdings, process_id);
    for (;;) {
        struct holding *i = holdings_take_ended(&k->holdings, process_id);

        if (i == NULL) {
            break;
        }
        if (!remove_ended(k, k->c, i, ret_answer)) {
            holdings_finish_end(&k->holdings);
            return ret_answer->result;
        }
        if (ret_answer->result == CALLSIGN_DONE) {
            removed++;
        }
    }
    holdings_finish_end(&k->holdings);
    *ret_removed = removed;
    return call_finish(ret_answer, CALLSIGN_DONE, "", "");
}

/* --- For the keeper's thread ------------------------------------------------ */

enum keeper_progress keeper_remove_ended(struct callsign_keeper *k)
{
    struct holding *i = holdings_take_next(&k->holdings, HOLDING_ENDED);

    if (i == NULL) {
        return KEEPER_NOTHING;
    }
    if (!remove_ended(k, &k->hurried, i, &k->answer)) {
        return KEEPER_FAILED;
    }
    return KEEPER_MORE;
}

/* Whether the refusal is not about the name, so that it can be registered later. A token may be
 * refused by a replica that does not know it yet; if all do, heartbeats report it. */
static bool is_temporary(const struct callsign_answer *a)
{
    static const char *const codes[] = {"node_down", "incarnation_ended", "unauthorized"};

    for (size_t i = 0; i < sizeof(codes) / sizeof(codes[0]); i++) {
        if (strcmp(a->code, codes[i]) == 0) {
            return true;
        }
    }
    return callsign_outcome(a->result) != CALLSIGN_OUTCOME_DECIDED;
}

/* Follows a put that was refused because of another process of this node. A restore may have
 * brought back an earlier one of the keeper. Only then does the entry have the revision of the
 * lease. Updates k->answer. */
static void replace_restored(struct callsign_keeper *k, struct callsign_put put)
{
    struct callsign_node_info node;
    struct callsign_answer a;

    if (callsign_node_get(&k->hurried, put.node_id, &node, &a) != CALLSIGN_DONE) {
        k->answer = a;
    } else if (node.revision == k->answer.entry.revision) {
        put.if_absent = false;
        put.has_if_revision = true;
        put.if_revision = node.revision;
        (void)callsign_put(&k->hurried, &put, &k->answer);
    }
}

static enum keeper_progress register_one(struct callsign_keeper *k, struct holding *i)
{
    const struct callsign_put put = {.env_id = i->env_id,
                                     .name = i->name,
                                     .node_id = k->node.node_id,
                                     .process_id = i->process_id,
                                     .if_absent = true,
                                     .incarnation = incarnation_of(k)};
    struct callsign_answer *a = &k->answer;

    (void)callsign_put(&k->hurried, &put, a);
    if (a->has_entry && a->entry.node_id == put.node_id && a->entry.process_id != put.process_id) {
        replace_restored(k, put);
    }
    if (has_name(k, i->process_id, a)) {
        holdings_give(&k->holdings, i, i->process_id, HOLDING_KEPT);
        k->together = CALLSIGN_BATCH_MAX;
        k->expects_names = a->result == CALLSIGN_REFUSED;
        return KEEPER_MORE;
    }
    keeper_note(k, a);
    if (is_temporary(a)) {
        holdings_give(&k->holdings, i, i->process_id, HOLDING_LOST);
        return KEEPER_FAILED;
    }
    if (!a->has_entry) {
        a->entry = (struct callsign_entry){.env_id = i->env_id};
        memcpy(a->entry.name, i->name, strlen(i->name) + 1);
    }
    holdings_give(&k->holdings, i, i->process_id, HOLDING_FORGOTTEN);
    return KEEPER_TAKEN;
}

/* Sends an operation like `model` for each of the names, in one batch. Sets *ret_passed to the
 * number of names before the refused one: `count` if none was refused, and 0 if the number is not
 * known. */
static enum callsign_result ask_together(struct callsign_keeper *k, struct holding *const *lost,
                                         size_t count, const struct callsign_op *model,
                                         size_t *ret_passed)
{
    struct callsign_op ops[CALLSIGN_BATCH_MAX];
    const struct callsign_batch batch = {
        .ops = ops, .ops_count = count, .incarnation = incarnation_of(k)};
    enum callsign_result result;

    for (size_t i = 0; i < count; i++) {
        ops[i] = *model;
        ops[i].env_id = lost[i]->env_id;
        ops[i].name = lost[i]->name;
        ops[i].node_id = k->node.node_id;
        ops[i].process_id = lost[i]->process_id;
    }
    *ret_passed = 0;
    result = callsign_batch(&k->hurried, &batch, NULL, ret_passed, &k->answer);
    if (result == CALLSIGN_DONE) {
        *ret_passed = count;
    }
    return result;
}

/* Gives the names back to the holdings: the first `kept` as KEPT, and the others as LOST. */
static void give_together(struct callsign_keeper *k, struct holding **lost, size_t count,
                          size_t kept)
{
    while (count > 0) {
        struct holding *i = lost[--count];

        holdings_give(&k->holdings, i, i->process_id, count < kept ? HOLDING_KEPT : HOLDING_LOST);
    }
}

static enum keeper_progress register_together(struct callsign_keeper *k, struct holding **lost,
                                              size_t count)
{
    const struct callsign_op put = {.kind = CALLSIGN_OP_PUT, .if_absent = true};
    size_t free_names;
    enum callsign_result result = ask_together(k, lost, count, &put, &free_names);

    give_together(k, lost, count, result == CALLSIGN_DONE ? count : 0);
    if (callsign_outcome(result) != CALLSIGN_OUTCOME_DECIDED) {
        return KEEPER_FAILED;
    }
    if (result != CALLSIGN_DONE) {
        k->together = MAX(free_names, 1);
    } else if (k->together < CALLSIGN_BATCH_MAX) {
        k->together = 1; /* the next name is the one that was refused */
    }
    return KEEPER_MORE;
}

/* Finds out which names are still registered, up to the first one that is not. */
static enum keeper_progress find_together(struct callsign_keeper *k, struct holding **lost,
                                          size_t count)
{
    const struct callsign_op get = {.kind = CALLSIGN_OP_GET, .has_if_owner = true};
    size_t found;
    enum callsign_result result = ask_together(k, lost, count, &get, &found);

    give_together(k, lost, count, found);
    if (callsign_outcome(result) != CALLSIGN_OUTCOME_DECIDED) {
        return KEEPER_FAILED;
    }
    k->expects_names = result == CALLSIGN_DONE;
    return KEEPER_MORE;
}

enum keeper_progress keeper_register_lost(struct callsign_keeper *k)
{
    struct holding *lost[CALLSIGN_BATCH_MAX];
    size_t count = 0;

    while (count < k->together) {
        lost[count] = holdings_take_next(&k->holdings, HOLDING_LOST);
        if (lost[count] == NULL) {
            break;
        }
        count++;
    }
    if (count == 0) {
        return KEEPER_NOTHING;
    }
    if (count == 1) {
        return register_one(k, lost[0]);
    }
    if (k->expects_names) {
        return find_together(k, lost, count);
    }
    return register_together(k, lost, count);
}

/* --- Names that other programs change ----------------------------------------------------- */

static bool on_entry(void *data, const struct callsign_entry *entry)
{
    struct callsign_keeper *k = data;

    holdings_note_entry(&k->holdings, k->node.node_id, entry);
    return true;
}

enum keeper_progress keeper_check_doubted(struct callsign_keeper *k)
{
    struct callsign_lookup lookup = {.consistency = CALLSIGN_LINEARIZABLE};
    struct callsign c = k->hurried;
    struct holdings_check check;
    struct callsign_answer a;

    if (clock_now_ms() + CHECK_MIN_MS > k->send_ms) {
        return KEEPER_FAILED;
    }
    if (!holdings_begin_check(&k->holdings, &check)) {
        return KEEPER_NOTHING;
    }
    lookup.env_id = check.env_id;
    lookup.names = check.names;
    lookup.names_count = check.count;
    c.until_ms = k->send_ms;
    if (callsign_lookup(&c, &lookup, on_entry, k, &a) != CALLSIGN_DONE) {
        holdings_end_check(&k->holdings, HOLDING_DOUBTED);
        return KEEPER_FAILED;
    }
    holdings_end_check(&k->holdings, HOLDING_MISSING);
    return KEEPER_MORE;
}

bool keeper_forget_gone(struct callsign_keeper *k, struct callsign_answer *ret_answer)
{
    struct holding *i = holdings_take_next(&k->holdings, HOLDING_GONE);

    if (i == NULL) {
        return false;
    }
    *ret_answer = (struct callsign_answer){.has_entry = i->rival.revision != 0,
                                           .entry = {.env_id = i->env_id,
                                                     .node_id = i->rival.node_id,
                                                     .process_id = i->rival.process_id,
                                                     .revision = i->rival.revision}};
    memcpy(ret_answer->entry.name, i->name, strlen(i->name) + 1);
    if (ret_answer->has_entry) {
        (void)call_finish(ret_answer, CALLSIGN_REFUSED, "name_taken",
                          "another process has replaced the name");
    } else {
        (void)call_finish(ret_answer, CALLSIGN_NOT_FOUND, "process_not_found",
                          "another client has removed the name");
    }
    holdings_give(&k->holdings, i, i->process_id, HOLDING_FORGOTTEN);
    return true;
}
