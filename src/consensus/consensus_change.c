/* Changes of the configuration, and reading it. libraft reports the end of a change from inside its
 * own code, so the callback only stores the result. members.c reads it in the next iteration. */
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "consensus/consensus.h"
#include "consensus/raftio_wire.h"

/* --- Reading the configuration ----------------------------------------------------- */

static void copy(const struct raft_configuration *from, uint64_t index, struct member_set *ret)
{
    ret->index = index;
    ret->count = 0;
    for (unsigned i = 0; i < from->n && i < CONSENSUS_MEMBERS_MAX; i++) {
        const struct raft_server *s = &from->servers[i];
        struct member *m = &ret->at[ret->count++];

        m->id = s->id;
        m->voter = s->role == RAFT_VOTER;
        snprintf(m->address, sizeof m->address, "%s", s->address);
    }
}

uint64_t consensus_configuration_index(const struct consensus *c)
{
    const struct raft *r = &c->raft;

    if (r->configuration_uncommitted_index != 0) {
        return r->configuration_uncommitted_index;
    }
    return r->configuration_index;
}

uint64_t consensus_stored_term(const struct consensus *c)
{
    return guard_term_of(&c->raft, c->raft.last_stored);
}

uint64_t consensus_committed_configuration_index(const struct consensus *c)
{
    return c->raftio.guard.committed_index;
}

void consensus_get_members(const struct consensus *c, struct member_set *ret_set)
{
    copy(&c->raft.configuration, consensus_configuration_index(c), ret_set);
}

void consensus_get_committed_members(const struct consensus *c, struct member_set *ret_set)
{
    copy(&c->raftio.guard.committed, c->raftio.guard.committed_index, ret_set);
}

void consensus_put_configuration(const struct consensus *c, bool committed, struct buf *out)
{
    const struct raft_configuration *conf = &c->raft.configuration;
    uint64_t index = consensus_configuration_index(c);
    struct raft_buffer encoded;
    int rv;

    if (committed) {
        conf = &c->raftio.guard.committed;
        index = consensus_committed_configuration_index(c);
    }
    rv = raft_configuration_encode(conf, &encoded);
    CHECK(rv == 0);
    buf_put_u64(out, index);
    buf_put_u32(out, (uint32_t)encoded.len);
    buf_put(out, encoded.base, encoded.len);
    raft_free(encoded.base);
}

enum err consensus_take_configuration(struct cursor *from, struct member_set *ret_set)
{
    uint64_t index = cursor_u64(from);
    uint32_t n = cursor_u32(from);
    const uint8_t *bytes = cursor_bytes(from, n);
    struct raft_configuration conf;
    bool fits;

    if (from->bad || wire_get_configuration(bytes, n, &conf) != ERR_OK) {
        return ERR_MALFORMED;
    }
    fits = conf.n <= CONSENSUS_MEMBERS_MAX && (index == 0) == (conf.n == 0);
    if (fits) {
        copy(&conf, index, ret_set);
    }
    raft_configuration_close(&conf);
    return fits ? ERR_OK : ERR_MALFORMED;
}

void consensus_get_ids(const struct member_set *set, struct member_ids *ret_ids)
{
    ret_ids->index = set->index;
    ret_ids->count = set->count;
    for (unsigned i = 0; i < set->count; i++) {
        ret_ids->ids[i] = set->at[i].id;
        ret_ids->voters[i] = set->at[i].voter;
    }
}

bool consensus_ids_vote(const struct member_ids *ids, uint64_t id)
{
    for (unsigned i = 0; i < ids->count; i++) {
        if (ids->ids[i] == id) {
            return ids->voters[i];
        }
    }
    return false;
}

const struct member *consensus_find_member(const struct member_set *set, uint64_t id)
{
    for (unsigned i = 0; i < set->count; i++) {
        if (set->at[i].id == id) {
            return &set->at[i];
        }
    }
    return NULL;
}

/* --- Changing the configuration ------------------------------------------------------- */

bool consensus_may_change(const struct consensus *c)
{
    return c->started && !c->closing && !c->changing && !c->transferring && consensus_leads(c) &&
           !consensus_must_raise(c) && guard_may_change_configuration(&c->raftio.guard);
}

static void on_changed(struct raft_change *req, int status)
{
    struct consensus *c = req->data;

    CHECK(c->changing);
    c->changing = false;
    if (status == 0) {
        c->change_end = ERR_OK;
    } else if (status == RAFT_NOCONNECTION) {
        /* The promotion was abandoned before it was logged. */
        c->change_end = ERR_AGAIN;
    } else {
        c->change_end = ERR_OUTCOME_UNKNOWN;
    }
}

/* Translates libraft's result of starting a change. reserve_change() has already checked
 * GUARD_BARRIER_BEFORE_CHANGE. */
static enum err note_change_result(struct consensus *c, int rv)
{
    if (rv == 0) {
        c->stats.changes++;
        return ERR_OK;
    }
    c->changing = false;
    if (rv == RAFT_NOTLEADER || rv == RAFT_CANTCHANGE) {
        return ERR_AGAIN;
    }
    CHECK(rv != RAFT_DUPLICATEID && rv != RAFT_BADROLE && rv != RAFT_NOTFOUND && rv != RAFT_BADID);
    c->fatal(c->data, ERR_STORAGE, raft_strerror(rv)); /* libraft is in an inconsistent state */
    return ERR_STORAGE;
}

static bool reserve_change(struct consensus *c)
{
    struct guard *g = &c->raftio.guard;

    if (!consensus_may_change(c)) {
        if (consensus_leads(c) && !guard_may_change_configuration(g)) {
            g->hits[GUARD_BARRIER_BEFORE_CHANGE]++;
        }
        return false;
    }
    c->change.data = c;
    c->changing = true;
    return true;
}

enum err consensus_add(struct consensus *c, uint64_t id, const char *address)
{
    int rv;

    if (!reserve_change(c)) {
        return ERR_AGAIN;
    }
    rv = raft_add(&c->raft, &c->change, id, address, on_changed);
    return note_change_result(c, rv);
}

enum err consensus_promote(struct consensus *c, uint64_t id)
{
    unsigned at = guard_server_at(&c->raft, id);
    int role, next_role, rv;

    if (!reserve_change(c)) {
        return ERR_AGAIN;
    }
    CHECK(at < consensus_members(c));
    (void)consensus_member(c, at, &role);
    next_role = role == RAFT_SPARE ? RAFT_STANDBY : RAFT_VOTER;
    rv = raft_assign(&c->raft, &c->change, id, next_role, on_changed);
    return note_change_result(c, rv);
}

enum err consensus_remove(struct consensus *c, uint64_t id)
{
    int rv;

    CHECK(id != c->config.id); /* a leader transfers leadership before it is removed */
    if (!reserve_change(c)) {
        return ERR_AGAIN;
    }
    rv = raft_remove(&c->raft, &c->change, id, on_changed);
    return note_change_result(c, rv);
}

static void on_probed(struct raft_barrier *req, int status)
{
    struct consensus *c = req->data;

    (void)status;
    c->probing = false;
}

uint64_t consensus_probe(struct consensus *c)
{
    const bool entries_wait = c->probing || consensus_last_index(c) > consensus_commit_index(c);
    int rv;

    if (entries_wait || c->closing || !consensus_leads(c)) {
        return consensus_last_index(c);
    }
    c->probe.data = c;
    c->probing = true;
    rv = raft_barrier(&c->raft, &c->probe, on_probed);
    if (rv != 0) {
        c->fatal(c->data, ERR_STORAGE, raft_strerror(rv));
    }
    return consensus_last_index(c);
}

/* --- Bootstrap and recovery ------------------------------------------------------------- */

typedef int (*write_configuration_fn)(struct raft *r, const struct raft_configuration *conf);

/* Writes a configuration in which these replicas vote. Returns NULL or the reason of a failure. */
static const char *write_voters(struct consensus *c, const uint64_t *ids, unsigned count,
                                write_configuration_fn write)
{
    const char *why = c->raftio.io.errmsg; /* libraft does not copy the disk's message */
    struct raft_configuration conf;
    char address[RAFTIO_ADDRESS_MAX];
    int rv = 0;

    raft_configuration_init(&conf);
    for (unsigned i = 0; i < count && rv == 0; i++) {
        raftio_address(ids[i], address);
        rv = raft_configuration_add(&conf, ids[i], address, RAFT_VOTER);
    }
    if (rv == 0) {
        rv = write(&c->raft, &conf);
    }
    raft_configuration_close(&conf);
    if (rv == 0) {
        return NULL;
    }
    if (why[0] != '\0') {
        return why;
    }
    return raft_strerror(rv);
}

static enum err report(const char *why, char *errmsg, size_t errmsg_len)
{
    if (why == NULL) {
        return ERR_OK;
    }
    snprintf(errmsg, errmsg_len, "%s", why);
    return ERR_STORAGE;
}

enum err consensus_bootstrap(struct consensus *c, const uint64_t *ids, unsigned count, char *errmsg,
                             size_t errmsg_len)
{
    return report(write_voters(c, ids, count, raft_bootstrap), errmsg, errmsg_len);
}

enum err consensus_recover(struct consensus *c, char *errmsg, size_t errmsg_len)
{
    return report(write_voters(c, &c->config.id, 1, raft_recover), errmsg, errmsg_len);
}
