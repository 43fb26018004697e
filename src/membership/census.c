/*
 * Why every configuration that matters counts
 *
 * Assumptions
 *   - The leader makes a configuration only after the one before it is committed
 *     (GUARD_BARRIER_BEFORE_CHANGE), and changes one voter at a time. So a log proves that all its
 *     configurations except the newest one are committed.
 *   - All replicas that have to answer have answered, and census_suffices().
 *
 * The committed configurations. Let S be the newest configuration that any replica reports as
 * committed. Suppose that S+ was committed next, before this replica lost its persistent state.
 *   1. A majority of the voters of S+ had S+ on the disk.
 *   2. The voters of S that still have persistent state are a majority of S, and all of them have
 *      answered.
 *   3. S and S+ differ by one voter, so these two majorities have a replica in common. This replica
 *      has S+ in its log, and has answered.
 *   4. S+ is the newest configuration in that log. Otherwise the replica would have reported S+ as
 *      committed, and S would not be the newest one reported.
 * So S+ was reported as the newest configuration of a log, and counts. This argument also applies
 * to S+ and the configuration that was committed after it, and so on.
 *
 * Why the configuration with the highest index is not enough. A leader that was cut off may have
 * written a change that no other replica accepted, at a higher index than all that was committed
 * since. If this replica used only that configuration, it would not ask voters that are missing
 * there. These may have elected a leader with the vote that this replica has forgotten.
 *
 * Two voters. If S has two voters, this replica and W, the voters with persistent state are not a
 * majority. But if W is a witness, every S+ that was committed is in the log of W: W has agreed to
 * no change that it may lack (consent.h). The rest follows as above.
 *
 * Why members without a vote have to answer. A member may be a voter only in its own log, become a
 * candidate, and have the vote that this replica has forgotten. It was a member before it became a
 * voter, so it is in a configuration that counts.
 */
#include "membership/census.h"

#include <stdio.h>
#include <string.h>

void census_init(struct census *c, uint64_t self, bool self_votes)
{
    memset(c, 0, sizeof *c);
    c->self = self;
    c->self_votes = self_votes;
}

static struct census_row *find(struct census *c, uint64_t id)
{
    for (unsigned i = 0; i < c->count; i++) {
        if (c->rows[i].id == id) {
            return &c->rows[i];
        }
    }
    return NULL;
}

/* Returns the row of `id`, and adds it if it is missing. Returns NULL if the table is full or `id`
 * is this replica. */
static struct census_row *row_of(struct census *c, uint64_t id)
{
    struct census_row *r = find(c, id);

    if (r != NULL || id == c->self) {
        return r;
    }
    if (c->count == CENSUS_MAX) {
        c->too_many = true;
        return NULL;
    }
    r = &c->rows[c->count++];
    *r = (struct census_row){.id = id};
    return r;
}

void census_name(struct census *c, uint64_t id)
{
    struct census_row *r = row_of(c, id);

    if (r != NULL) {
        r->named = r->counts = r->votes = true;
    }
}

/* --- Which configurations count -------------------------------------------------------- */

/* Marks the members of `m` as counting. True if one of them did not count before. */
static bool count_in(struct census *c, const struct member_ids *m)
{
    bool more = false;

    for (unsigned i = 0; i < m->count; i++) {
        struct census_row *r = row_of(c, m->ids[i]);

        if (m->ids[i] == c->self) {
            c->self_votes = c->self_votes || m->voters[i];
        } else if (r != NULL) {
            more = more || !r->counts;
            r->counts = true;
            r->votes = r->votes || m->voters[i];
        }
    }
    return more;
}

/* Whether the newest configuration in the log of `r` counts in addition to the committed one. */
static bool adds_configuration(const struct census *c, const struct census_row *r)
{
    return r->counts && r->answered && r->newest.index > c->committed.index;
}

/* Removes the rows of replicas that no longer have to be asked. */
static void forget(struct census *c)
{
    unsigned kept = 0;

    for (unsigned i = 0; i < c->count; i++) {
        if (c->rows[i].counts || c->rows[i].named) {
            c->rows[kept++] = c->rows[i];
        }
    }
    c->count = kept;
}

static void count(struct census *c)
{
    bool more = true;

    c->self_votes = c->too_many = false;
    for (unsigned i = 0; i < c->count; i++) {
        c->rows[i].counts = c->rows[i].votes = false;
    }
    (void)count_in(c, &c->committed);
    while (more) {
        more = false;
        for (unsigned i = 0; i < c->count; i++) {
            struct member_ids newest = c->rows[i].newest;

            if (!adds_configuration(c, &c->rows[i])) {
                continue;
            }
            if (count_in(c, &newest)) {
                more = true;
            }
        }
    }
    forget(c);
}

/* --- Answers ------------------------------------------------------------------------ */

static void note_addresses(struct census *c, const struct member_set *set)
{
    for (unsigned i = 0; i < set->count; i++) {
        struct census_row *r = row_of(c, set->at[i].id);

        if (r != NULL) {
            snprintf(r->address, sizeof r->address, "%s", set->at[i].address);
        }
    }
}

void census_take(struct census *c, uint64_t from, const struct census_answer *a)
{
    struct census_row *r = find(c, from);

    if (r == NULL) {
        return; /* `from` was not asked */
    }
    r->answered = true;
    r->pristine = a->pristine;
    r->without_past = a->without_past;
    r->whole = a->whole;
    r->term = a->term;
    r->stored_term = a->stored_term;
    r->stored_index = a->stored_index;
    consensus_get_ids(&a->newest, &r->newest);
    note_addresses(c, &a->committed);
    note_addresses(c, &a->newest);
    if (a->committed.index > c->committed.index) {
        consensus_get_ids(&a->committed, &c->committed);
    }
    if (c->committed.index != 0) {
        count(c);
    }
}

/* --- Conclusions ---------------------------------------------------------------------- */

bool census_waits_for(const struct census *c, const struct census_row *r)
{
    return r->counts && !r->answered && (r->votes || c->self_votes);
}

static bool waits(const struct census *c)
{
    for (unsigned i = 0; i < c->count; i++) {
        if (census_waits_for(c, &c->rows[i])) {
            return true;
        }
    }
    return false;
}

bool census_complete(const struct census *c)
{
    return !waits(c) && c->committed.index != 0 && !c->too_many;
}

bool census_finds_no_cluster(const struct census *c)
{
    return !waits(c) && c->committed.index == 0;
}

static const struct census_row *find_intact(const struct census *c, uint64_t id)
{
    for (unsigned i = 0; i < c->count; i++) {
        if (c->rows[i].id == id) {
            return c->rows[i].without_past ? NULL : &c->rows[i];
        }
    }
    return NULL; /* `id` is this replica, which has no row */
}

/* Returns how many voters of `m` have persistent state; `ret_voters` is the number of all its
 * voters. */
static unsigned count_voters(const struct census *c, const struct member_ids *m,
                             unsigned *ret_voters)
{
    unsigned past = 0;

    *ret_voters = 0;
    for (unsigned i = 0; i < m->count; i++) {
        if (!m->voters[i]) {
            continue;
        }
        (*ret_voters)++;
        if (find_intact(c, m->ids[i]) != NULL) {
            past++;
        }
    }
    return past;
}

/* Whether this replica is one of two voters of `m`, and the other one is a witness. */
static bool has_witness(const struct census *c, const struct member_ids *m)
{
    const struct census_row *other = NULL;
    unsigned voters;

    if (count_voters(c, m, &voters) != 1 || voters != 2) {
        return false;
    }
    for (unsigned i = 0; i < m->count; i++) {
        if (m->voters[i] && m->ids[i] != c->self && other == NULL) {
            other = find_intact(c, m->ids[i]);
        }
    }
    return consensus_ids_vote(m, c->self) && other != NULL && other->whole;
}

static bool suffices(const struct census *c, const struct member_ids *m)
{
    unsigned voters, past = count_voters(c, m, &voters);

    return past >= voters / 2 + 1 || has_witness(c, m);
}

bool census_suffices(const struct census *c)
{
    for (unsigned i = 0; i < c->count; i++) {
        if (adds_configuration(c, &c->rows[i]) && !suffices(c, &c->rows[i].newest)) {
            return false;
        }
    }
    return suffices(c, &c->committed);
}

bool census_is_needed(const struct census *c)
{
    bool needed = has_witness(c, &c->committed);

    for (unsigned i = 0; i < c->count; i++) {
        needed =
            needed || (adds_configuration(c, &c->rows[i]) && has_witness(c, &c->rows[i].newest));
    }
    return needed && census_suffices(c);
}

static const struct census_row *best(const struct census *c)
{
    const struct census_row *found = NULL;

    for (unsigned i = 0; i < c->count; i++) {
        const struct census_row *r = &c->rows[i];

        if (r->counts && r->votes && r->answered && !r->without_past &&
            (found == NULL || r->stored_term > found->stored_term ||
             (r->stored_term == found->stored_term && r->stored_index > found->stored_index))) {
            found = r;
        }
    }
    return found;
}

void census_get_best(const struct census *c, uint64_t *ret_term, uint64_t *ret_index)
{
    const struct census_row *r = best(c);

    *ret_term = 0;
    *ret_index = 0;
    if (r != NULL) {
        *ret_term = r->stored_term;
        *ret_index = r->stored_index;
    }
}

uint64_t census_get_best_id(const struct census *c)
{
    const struct census_row *r = best(c);

    return r == NULL ? 0 : r->id;
}

void census_get_members(const struct census *c, struct member_set *ret_set)
{
    ret_set->index = c->committed.index;
    ret_set->count = 0;
    for (unsigned i = 0; i < c->count && ret_set->count < CONSENSUS_MEMBERS_MAX; i++) {
        const struct census_row *r = &c->rows[i];
        struct member *m = &ret_set->at[ret_set->count];

        if (r->counts && r->address[0] != '\0') {
            m->id = r->id;
            m->voter = r->votes;
            snprintf(m->address, sizeof m->address, "%s", r->address);
            ret_set->count++;
        }
    }
}
