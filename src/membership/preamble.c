#include "membership/preamble.h"

#include <string.h>
#include <sys/param.h>

#include "base/check.h"
#include "raft_fsm/feature.h"
#include "raft_fsm/registry/registry.h"
#include "raft_fsm/snapshots/restore_floor.h"
#include "raft_fsm/state/origin.h"

static const struct registry *registry(const struct preamble *p)
{
    return p->consensus->fsm.registry;
}

void preamble_init(struct preamble *p, struct consensus *consensus,
                   const uint8_t identity[COMMAND_IDENTITY_BYTES])
{
    *p = (struct preamble){.consensus = consensus};
    memcpy(p->identity, identity, sizeof p->identity);
}

/* --- Greetings of the members -------------------------------------------------------- */

const struct greeting *preamble_find(const struct preamble *p, uint64_t id)
{
    for (unsigned i = 0; i < 2 * CONSENSUS_MEMBERS_MAX; i++) {
        if (p->members[i].id == id && id != 0) {
            return &p->members[i].greeting;
        }
    }
    return NULL;
}

static bool is_member(const struct consensus *c, uint64_t id)
{
    int role;

    for (unsigned i = 0; i < consensus_members(c); i++) {
        if (consensus_member(c, i, &role) == id) {
            return true;
        }
    }
    return id == c->config.id;
}

/* The row of `id`, else a free one, else that of a former member. A replica that joins gets
 * greetings before it knows the members, so the last choice must be rare. Rows are used in order,
 * and there are twice as many as members. */
static struct preamble_member *choose_row(struct preamble *p, uint64_t id)
{
    struct preamble_member *former = NULL;

    for (unsigned i = 0; i < 2 * CONSENSUS_MEMBERS_MAX; i++) {
        struct preamble_member *m = &p->members[i];

        if (m->id == id || m->id == 0) {
            return m;
        }
        if (former == NULL && !is_member(p->consensus, m->id)) {
            former = m;
        }
    }
    CHECK(former != NULL);
    return former;
}

void preamble_note(struct preamble *p, uint64_t id, const struct greeting *g)
{
    *choose_row(p, id) = (struct preamble_member){.id = id, .greeting = *g};
}

/* The highest level that a member understands and whose conditions it fulfils. */
static unsigned level_of(const struct preamble *p, uint64_t id)
{
    const struct origin *origin = registry_origin(registry(p));
    const unsigned sealed = feature_level(FEATURE_SEALED);
    const struct greeting *g = preamble_find(p, id);

    if (g == NULL && origin->level < sealed) {
        return origin->level; /* it may have data without the identity */
    }
    if (g == NULL) {
        return FEATURE_LEVEL_OLDEST;
    }
    if (!origin->founded || !g->founded ||
        memcmp(g->identity, origin->identity, sizeof g->identity) != 0) {
        return sealed - 1;
    }
    return g->level;
}

static unsigned common_level(const struct preamble *p)
{
    unsigned level = FEATURE_LEVEL_MAX;
    int role;

    for (unsigned i = 0; i < consensus_members(p->consensus); i++) {
        unsigned theirs = level_of(p, consensus_member(p->consensus, i, &role));

        level = MIN(theirs, level);
    }
    return level;
}

unsigned preamble_level(const struct preamble *p)
{
    unsigned level = registry_origin(registry(p))->level;

    if (p->level.busy) {
        return MAX(p->level.command.origin.level, level);
    }
    return level;
}

bool preamble_is_due(const struct preamble *p)
{
    const unsigned level = registry_origin(registry(p))->level;
    int role;

    for (unsigned i = 0; i < consensus_members(p->consensus); i++) {
        const struct greeting *g = preamble_find(p, consensus_member(p->consensus, i, &role));

        if (g == NULL || g->level <= level) {
            return false;
        }
    }
    return level < FEATURE_LEVEL_MAX;
}

/* --- Proposing ------------------------------------------------------------------------- */

/* If the proposal failed, the next iteration proposes it again if this replica still leads. */
static void on_done(struct proposal *proposal, enum err err, const struct verdict *v)
{
    (void)err;
    (void)v;
    LIST_ENTRY(proposal, struct preamble_entry, proposal)->busy = false;
}

static void propose(struct preamble *p, struct preamble_entry *e)
{
    e->proposal = (struct proposal){
        .command = &e->command,
        .done = on_done,
        .first = true,
        .forwarded = true, /* never forward it: the next leader makes its own proposal */
        .place = PROPOSAL_CONSENSUS,
    };
    e->busy = consensus_propose(p->consensus, &e->proposal) == ERR_OK;
}

/* Proposes the identity in this replica's data directory, if there is one: the log may have lost it
 * because old files were restored. Otherwise proposes the new, random one. */
static void propose_identity(struct preamble *p)
{
    const struct greeting *own = preamble_find(p, p->consensus->config.id);
    const uint8_t *identity = p->identity;

    if (own != NULL && own->founded) {
        identity = own->identity;
    }
    p->found.command = (struct command){.op = COMMAND_FOUND};
    memcpy(p->found.command.origin.identity, identity, sizeof p->identity);
    propose(p, &p->found);
}

static bool members_change(const struct consensus *c)
{
    return c->changing || c->raft.configuration_uncommitted_index != 0;
}

static void propose_origin(struct preamble *p)
{
    const struct origin *origin = registry_origin(registry(p));
    unsigned level;
    bool raise;

    if (origin->founded && origin->level == FEATURE_LEVEL_MAX) {
        return;
    }
    level = common_level(p);
    raise = !p->level.busy && level > origin->level && !members_change(p->consensus);
    /* Each proposal goes to the head of the queue, so the last one here is the first in the log. */
    if (!p->found.busy && !origin->founded &&
        (raise || preamble_level(p) >= feature_level(FEATURE_FOUNDING))) {
        propose_identity(p);
    }
    if (raise) {
        p->level.command = (struct command){.op = COMMAND_LEVEL, .origin.level = level};
        propose(p, &p->level);
    }
}

static void propose_raise(struct preamble *p)
{
    const struct consensus *c = p->consensus;
    struct restore_floor floor = {.backup_revision = registry_revision(registry(p)),
                                  .backup_time_ms = p->survived_ms,
                                  .above = p->used_revision,
                                  .now_ms = p->time_ms(p->data)};
    struct command_origin origin = {.end = {consensus_term(c), consensus_last_index(c)}};

    if (restore_is_open(&c->fsm.restore)) {
        /* Its commit may be among the lost writes. */
        floor.above = MAX(floor.above, c->fsm.restore.revision);
    }
    if (restore_floor_choose(&floor, &origin.revision) != ERR_OK) {
        origin.revision = floor.above; /* revisions above 2^53 are better than repeated ones */
    }
    p->raise.command = (struct command){.op = COMMAND_RAISE, .origin = origin};
    propose(p, &p->raise);
}

void preamble_turn(struct preamble *p)
{
    const struct consensus *c = p->consensus;

    if (!consensus_leads(c) || c->closing) {
        return;
    }
    if (!consensus_must_raise(c)) {
        p->survived_ms = 0;
        propose_origin(p);
        return;
    }
    if (!consensus_has_barrier(c)) {
        return; /* the raise may be in the log already */
    }
    if (p->survived_ms == 0) {
        p->survived_ms = registry_log_time_ms(registry(p));
    }
    propose_origin(p);
    if (!p->level.busy && !p->raise.busy && registry_may_serve(registry(p))) {
        propose_raise(p);
    }
}
