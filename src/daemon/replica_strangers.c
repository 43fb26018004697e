/*
 * Decides whether to accept replicas that are not in this replica's log, and when this replica
 * itself was removed.
 *
 * A member that was away may have an outdated configuration, which does not contain the new leader.
 * But a removed replica is not in the configuration either; it still has its certificate, and
 * would be obeyed if it claimed to lead. So this replica asks the members in its own log, and
 * accepts an unknown replica if one of them has it in a newer configuration.
 *
 * If the cluster can elect a leader, at least one of them has it: a new member is added in one
 * change and gets its vote in another, and every majority that can elect with this vote has a
 * replica in common with the majority that committed the first change. If none of them answers,
 * because all were replaced, this replica cannot decide, and logs what the operator can do.
 *
 * The flags do not count once the log has a configuration: --initial-cluster and --join may still
 * name removed replicas.
 *
 * A removed replica exits (members.h). For that, more than half of the other voters in its own log
 * must refuse it: as many as were needed to remove it.
 */
#include <inttypes.h>

#include "base/buf.h"
#include "base/log.h"
#include "daemon/replica_internal.h"
#include "peer/frame.h"

enum { ASK_AGAIN_MS = 500, COMPLAIN_MS = 30000 };

static const struct consensus *consensus(const struct replica *r)
{
    return &r->core.consensus;
}

/* Whether `id` is in the newest configuration in the log or in the newest committed one. */
static bool is_own_member(const struct replica *r, uint64_t id)
{
    struct member_set set;

    consensus_get_members(consensus(r), &set);
    if (consensus_find_member(&set, id) != NULL) {
        return true;
    }
    consensus_get_committed_members(consensus(r), &set);
    return consensus_find_member(&set, id) != NULL;
}

/* Whether a member confirmed `id`. A confirmation expires once this replica's log has that
 * configuration, as a later one may remove `id`. */
static bool is_confirmed(const struct replica *r, uint64_t id)
{
    const struct member_set *confirmed = &r->strangers.confirmed;

    return confirmed->index > consensus_committed_configuration_index(consensus(r)) &&
           consensus_find_member(confirmed, id) != NULL;
}

bool replica_knows_member(const struct replica *r, uint64_t id)
{
    const struct members *m = &r->core.members;

    if (consensus_configuration_index(consensus(r)) == 0) {
        return core_knows(&r->core, id);
    }
    return is_own_member(r, id) || is_confirmed(r, id) ||
           (m->learning && consensus_find_member(&m->learned, id) != NULL);
}

/* --- Unknown replicas ----------------------------------------------------------------- */

/* Sends PROBE to all other members. Returns false if none could be sent. */
static bool ask_members(struct replica *r)
{
    struct frame probe = {.type = FRAME_PROBE};
    bool asked = false;
    int role;

    for (unsigned i = 0; i < consensus_members(consensus(r)); i++) {
        uint64_t id = consensus_member(consensus(r), i, &role);

        if (id != r->config->id && r->net.send(r->net.impl, id, &probe) == ERR_OK) {
            asked = true;
        }
    }
    return asked;
}

void replica_ask_members(struct replica *r, uint64_t id)
{
    uint64_t now_ms = uv_now(&r->loop);
    struct replica_strangers *s = &r->strangers;

    if (!r->core.members.alone || consensus_configuration_index(consensus(r)) == 0 ||
        (s->asked_ms != 0 && now_ms - s->asked_ms < ASK_AGAIN_MS)) {
        return;
    }
    s->asked_ms = now_ms;
    if (ask_members(r)) {
        return;
    }
    if (!log_due(&s->complained_ms, now_ms, COMPLAIN_MS)) {
        return;
    }
    log_event(LOG_WARN, "unknown_member", "peer=%" PRIu64 " why=%s action=%s", id,
              LOG_Q("this peer is not a member according to the local log, and no known member is "
                    "reachable to confirm it"),
              LOG_Q("start one of these members or, if all of them were replaced, start this "
                    "replica with another, empty --data-dir, --cluster-id and --join"));
}

/* Adds the members of `from` that are missing in `to`. */
static void merge_members(struct member_set *to, const struct member_set *from)
{
    for (unsigned i = 0; i < from->count && to->count < CONSENSUS_MEMBERS_MAX; i++) {
        if (consensus_find_member(to, from->at[i].id) == NULL) {
            to->at[to->count++] = from->at[i];
        }
    }
}

void replica_on_probe_result(struct replica *r, uint64_t from, const struct frame *f)
{
    struct member_set newest, committed;
    struct cursor c;

    if (r->strangers.asked_ms == 0 || !is_own_member(r, from)) {
        return;
    }
    cursor_init(&c, f->payload, f->payload_len);
    (void)cursor_u8(&c);  /* flags */
    (void)cursor_u64(&c); /* term */
    (void)cursor_u64(&c); /* end of the log; probation.c uses these fields */
    if (consensus_take_configuration(&c, &newest) != ERR_OK ||
        consensus_take_configuration(&c, &committed) != ERR_OK ||
        newest.index <= consensus_committed_configuration_index(consensus(r)) ||
        newest.index < r->strangers.confirmed.index) {
        return;
    }
    merge_members(&newest, &committed);
    r->strangers.confirmed = newest;
}

/* --- Removal of this replica ------------------------------------------------------------ */

static struct replica_refusal *find_refusal(struct replica_strangers *s, uint64_t by)
{
    for (unsigned i = 0; i < CONSENSUS_MEMBERS_MAX; i++) {
        if (s->refusals[i].by == by) {
            return &s->refusals[i];
        }
    }
    return NULL;
}

void replica_on_accepted(struct replica *r, uint64_t by)
{
    struct replica_refusal *refusal = find_refusal(&r->strangers, by);

    if (refusal != NULL) {
        *refusal = (struct replica_refusal){.by = 0};
    }
}

/* Returns the slot for a refusal by `by`: its current slot, a free one, or that of a former member.
 * Returns NULL if all slots are in use. */
static struct replica_refusal *find_slot(struct replica *r, uint64_t by)
{
    struct replica_refusal *refusal = find_refusal(&r->strangers, by);

    for (unsigned i = 0; i < CONSENSUS_MEMBERS_MAX && refusal == NULL; i++) {
        if (!is_own_member(r, r->strangers.refusals[i].by)) {
            refusal = &r->strangers.refusals[i];
        }
    }
    return refusal;
}

/* Whether more than half of the other voters refuse this replica. */
static bool is_refused(struct replica *r)
{
    uint64_t newest = consensus_configuration_index(consensus(r));
    unsigned others = 0, refusals = 0;
    int role;

    for (unsigned i = 0; i < consensus_members(consensus(r)); i++) {
        uint64_t id = consensus_member(consensus(r), i, &role);
        const struct replica_refusal *refusal;

        if (role != RAFT_VOTER || id == r->config->id) {
            continue;
        }
        refusal = find_refusal(&r->strangers, id);
        others++;
        if (refusal != NULL && refusal->index > newest) {
            refusals++;
        }
    }
    return refusals > others / 2;
}

void replica_on_refused(void *data, uint64_t by, uint64_t index)
{
    struct replica *r = data;
    struct replica_refusal *refusal = NULL;

    if (r->state != RUNNING || !replica_knows_member(r, by)) {
        return;
    }
    r->stranger = true;
    if (is_own_member(r, by)) {
        refusal = find_slot(r, by);
    }
    if (refusal != NULL) {
        *refusal = (struct replica_refusal){.by = by, .index = index};
    }
    if (is_refused(r)) {
        core_on_refused(&r->core, index);
    }
}
