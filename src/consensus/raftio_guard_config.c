/*
 * raftio_guard_config.c - the part of raftio_guard.h about configurations, and
 * about the snapshots that carry them: rules R8 to R10.
 */
#include <string.h>

#include "base/check.h"
#include "consensus/raftio_guard.h"
#include "consensus/raftio_wire.h"

bool guard_busy_with_snapshot(const struct guard *g)
{
    const struct raft *r = g->raft;

    return g->snapshotting || r->snapshot.pending.term != 0 || r->snapshot.put.data != NULL;
}

bool guard_refuse_install(struct guard *g)
{
    if (!guard_busy_with_snapshot(g) || !guard_on(g, GUARD_DELAY_INSTALL)) {
        return false;
    }
    guard_hit(g, GUARD_DELAY_INSTALL);
    return true;
}

void guard_copy_configuration(const struct raft_configuration *from, struct raft_configuration *to)
{
    raft_configuration_init(to);
    for (unsigned i = 0; i < from->n; i++) {
        const struct raft_server *s = &from->servers[i];
        const int rv = raft_configuration_add(to, s->id, s->address, s->role);

        CHECK(rv == 0); /* fails only if memory is exhausted */
    }
}

static void keep(struct guard *g, const struct raft_configuration *c, raft_index index)
{
    raft_configuration_close(&g->committed);
    g->committed = *c;
    g->committed_index = index;
}

/* Keeps the configuration before the newest one. It was committed before the newest was created
 * (GUARD_BARRIER_BEFORE_CHANGE), even if this replica does not know that yet. It is in the log,
 * unless it is kept already. */
static void keep_previous(struct guard *g, raft_index newest)
{
    for (raft_index i = newest - 1; i > g->committed_index; i--) {
        const struct raft_entry *e = guard_entry_of(g->raft, i);
        struct raft_configuration c;

        if (e == NULL) {
            return;
        }
        if (e->type == RAFT_CHANGE) {
            if (wire_get_configuration(e->buf.base, e->buf.len, &c) != ERR_OK) {
                g->fatal(g->data, ERR_SYSTEM, "a configuration in the log cannot be read");
            }
            keep(g, &c, i);
            return;
        }
    }
}

void guard_track_configuration(struct guard *g)
{
    const struct raft *r = g->raft;
    struct raft_configuration c;

    if (r->configuration_uncommitted_index != g->uncommitted_index) {
        g->uncommitted_index = r->configuration_uncommitted_index;
        if (g->uncommitted_index != 0) {
            keep_previous(g, g->uncommitted_index);
        }
    }
    if (g->uncommitted_index == 0 && r->configuration_index != g->committed_index) {
        guard_copy_configuration(&r->configuration, &c);
        keep(g, &c, r->configuration_index);
    }
}

/* Whether libraft will accept `a` and overwrite the uncommitted configuration. */
static bool overwrites_configuration(const struct guard *g, const struct raft_append_entries *a)
{
    const struct raft *r = g->raft;

    if (a->n_entries == 0 || a->term < r->current_term || g->installing) {
        return false;
    }
    if (r->state == RAFT_LEADER && a->term == r->current_term) {
        return false;
    }
    if (a->prev_log_index != 0 && guard_term_of(r, a->prev_log_index) != a->prev_log_term) {
        return false;
    }
    for (unsigned i = 0; i < a->n_entries; i++) {
        raft_index index = a->prev_log_index + 1 + i;
        raft_term term = guard_term_of(r, index);

        if (term == 0) {
            return false;
        }
        if (term != a->entries[i].term) {
            return index > r->commit_index && index <= r->configuration_uncommitted_index;
        }
    }
    return false;
}

void guard_rollback_configuration(struct guard *g, const struct raft_append_entries *a)
{
    struct raft *r = g->raft;
    struct raft_configuration c;

    if (!guard_on(g, GUARD_KEEP_COMMITTED_CONFIG) || r->configuration_uncommitted_index == 0 ||
        !overwrites_configuration(g, a)) {
        return;
    }
    guard_copy_configuration(&g->committed, &c);
    raft_configuration_close(&r->configuration);
    r->configuration = c;
    r->configuration_uncommitted_index = 0;
    r->configuration_index = g->committed_index;
    guard_hit(g, GUARD_KEEP_COMMITTED_CONFIG);
}

bool guard_may_snapshot(const struct guard *g)
{
    return !guard_on(g, GUARD_KEEP_COMMITTED_CONFIG) ||
           g->raft->configuration_uncommitted_index == 0;
}

bool guard_may_change_configuration(const struct guard *g)
{
    const struct raft *r = g->raft;

    return r->state == RAFT_LEADER &&
           (!guard_on(g, GUARD_BARRIER_BEFORE_CHANGE) ||
            (g->committed_term == r->current_term && r->configuration_uncommitted_index == 0));
}

void guard_note_loaded(struct guard_boot *boot, const struct raft_snapshot *snapshot,
                       raft_index start, const struct raft_entry *entries, size_t n)
{
    size_t previous = 0, newest = 0;
    unsigned found = 0;

    memset(boot, 0, sizeof *boot);
    if (snapshot != NULL) {
        boot->snapshot_index = snapshot->index;
    }
    for (size_t i = 0; i < n; i++) {
        if (entries[i].type == RAFT_CHANGE) {
            previous = newest;
            newest = i;
            found++;
        }
    }
    if (found == 0) {
        return;
    }
    boot->newest = start + newest;
    if (found > 1 && (snapshot == NULL || start + previous > snapshot->configuration_index)) {
        boot->previous = start + previous;
        boot->known = wire_get_configuration(entries[previous].buf.base, entries[previous].buf.len,
                                             &boot->configuration) == ERR_OK;
    } else if (snapshot != NULL) {
        boot->previous = snapshot->configuration_index;
        boot->known = true;
        guard_copy_configuration(&snapshot->configuration, &boot->configuration);
    }
}

/* Finds the byte with the role of replica `id` in an encoded configuration; NULL: there is none. */
static unsigned char *find_role(const struct raft_buffer *b, raft_id id)
{
    unsigned char *at = b->base, *end = at + b->len;
    raft_id found;

    at += 1 + sizeof(uint64_t);
    while (end - at > (ptrdiff_t)sizeof found) {
        memcpy(&found, at, sizeof found);
        at += sizeof found;
        at += strnlen((const char *)at, (size_t)(end - at)) + 1;
        if (at >= end) {
            return NULL;
        }
        if (found == id) {
            return at;
        }
        at++;
    }
    return NULL;
}

void guard_hide_vote(const struct guard *g, struct guard_boot *boot, struct raft_snapshot *snapshot,
                     raft_index start, struct raft_entry *entries)
{
    raft_id id = g->raft->id;

    if (boot->newest != 0) {
        boot->hidden_role = find_role(&entries[boot->newest - start].buf, id);
        boot->hidden = boot->hidden_role != NULL && *boot->hidden_role == RAFT_VOTER;
        if (boot->hidden) {
            *boot->hidden_role = RAFT_STANDBY;
        }
        return;
    }
    for (unsigned i = 0; snapshot != NULL && i < snapshot->configuration.n; i++) {
        struct raft_server *s = &snapshot->configuration.servers[i];

        if (s->id == id && s->role == RAFT_VOTER) {
            boot->hidden = true;
            s->role = RAFT_STANDBY;
        }
    }
}

static void restore_vote(struct guard *g, struct guard_boot *boot)
{
    struct raft *r = g->raft;
    unsigned at = guard_server_at(r, r->id);

    if (boot->hidden && boot->hidden_role != NULL) {
        *boot->hidden_role = RAFT_VOTER;
    }
    if (boot->hidden && at < r->configuration.n) {
        r->configuration.servers[at].role = RAFT_VOTER;
    }
}

void guard_after_start(struct guard *g, struct guard_boot *boot)
{
    struct raft *r = g->raft;

    restore_vote(g, boot);
    /* A later configuration than the snapshot's may be uncommitted, with three exceptions: the
     * bootstrap configuration (index 1); one that this replica noted as committed (consent.h); and
     * any if this replica is the only voter, which has committed its whole log by now. */
    if (guard_on(g, GUARD_KEEP_COMMITTED_CONFIG) && boot->known && boot->newest > r->commit_index &&
        boot->newest > boot->snapshot_index && boot->newest > g->noted_index) {
        r->configuration_uncommitted_index = boot->newest;
        r->configuration_index = boot->previous;
        g->committed = boot->configuration;
        g->committed_index = boot->previous;
        boot->known = false;
        return;
    }
    if (boot->known) {
        raft_configuration_close(&boot->configuration);
        boot->known = false;
    }
    g->committed_index = 0;
    guard_track_configuration(g);
}
