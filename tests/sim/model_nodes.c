#include "model_nodes.h"

#include <inttypes.h>
#include <string.h>

#include "base/check.h"
#include "core/leases.h"
#include "node.h"
#include "raft_fsm/commands/command.h"
#include "runtime_list.h"
#include "world.h"

/* Rounding error: the replica that received the request and the leader read their clocks in whole
 * milliseconds. */
enum { GRAIN_US = 3000 };

const struct model_node *model_nodes_runtime(const struct model_nodes *m, uint64_t id)
{
    for (unsigned i = 0; i < m->runtimes; i++) {
        if (m->rows[MODEL_NODES_MAX + i].id == id) {
            return &m->rows[MODEL_NODES_MAX + i];
        }
    }
    return NULL;
}

const struct model_node *model_nodes_find(const struct model_nodes *m, uint64_t id)
{
    return id < MODEL_NODES_MAX ? &m->rows[id] : model_nodes_runtime(m, id);
}

static struct model_node *node(struct model_nodes *m, uint64_t id)
{
    const struct model_node *found = model_nodes_find(m, id);

    CHECK(found != NULL);
    return &m->rows[found - m->rows];
}

bool model_nodes_down(const struct model_nodes *m, uint64_t id)
{
    const struct model_node *found = model_nodes_find(m, id);

    return found != NULL && (found->removed || (found->leased && !found->up));
}

bool model_nodes_begins(const struct command *c)
{
    return c->op == COMMAND_NODE_UP && (c->flags & COMMAND_INCARNATION) != 0 && c->incarnation == 0;
}

static enum err judge_incarnation(uint64_t named, uint64_t present)
{
    if (named == 0 || named == present) {
        return ERR_OK;
    }
    return named < present ? ERR_INCARNATION_ENDED : ERR_NODE_DOWN;
}

enum err model_nodes_judge(const struct model_nodes *m, const struct command *c)
{
    const struct model_node *n = model_nodes_find(m, c->node_id);
    enum err err = ERR_OK;

    if ((c->flags & COMMAND_INCARNATION) != 0) {
        err = judge_incarnation(c->incarnation, n != NULL && n->leased ? n->incarnation : 0);
    }
    m->world->seen[SEEN_INCARNATION_ENDED] += err == ERR_INCARNATION_ENDED;
    return err;
}

static void add_turn(struct model_node *n, uint64_t revision)
{
    n->turns[n->turns_count++ % MODEL_NODES_TURNS_MAX] =
        (struct model_node_turn){.revision = revision, .incarnation = n->incarnation, .up = n->up};
}

static void set(struct model_nodes *m, struct model_node *n, bool up, uint64_t revision)
{
    if (!n->leased || n->up != up) {
        n->changed_us = m->world->now_us;
        n->up = up;
        add_turn(n, revision);
    }
    n->leased = true;
    n->up = up;
    n->revision = revision;
}

/* Checks that a leader does not end a lease before the time that a client relies on. */
static void judge_end(struct model_nodes *m, struct model_node *n, uint64_t id)
{
    m->world->seen[SEEN_LEASE_EXPIRED]++;
    m->world->seen[SEEN_SPARE_EXPIRED] += id == MODEL_NODES_SPARE;
    n->expired_us = m->world->now_us;
    n->expired = n->revision;
    if (m->world->now_us < n->promised_us) {
        world_fail(m->world, "the lease of node %" PRIu64 " ends %" PRIu64 " us early", id,
                   n->promised_us - m->world->now_us);
    }
}

/* Checks the last sign of life that the expiry `c` gives, if all clocks show the simulated time. */
static void judge_silence(struct model_nodes *m, const struct model_node *n,
                          const struct command *c)
{
    struct world *w = m->world;
    /* A leader only knows the heartbeats of its own term and of the present lease. */
    const bool knows_last = n->renewed_us > m->term_us && n->renewed_us > n->taken_us;
    uint64_t alive_us;

    if (c->context.silence_ms == 0 || w->tuning.drift || w->seen[SEEN_CLOCK_JUMP] > 0) {
        return;
    }
    alive_us = MS(w->history.singletons.time_ms - c->context.silence_ms - NODE_EPOCH_MS);
    if (knows_last && alive_us + GRAIN_US < n->renewed_us) {
        world_fail(w, "node %" PRIu64 " was alive %" PRIu64 " us after its last sign of life",
                   c->node_id, n->renewed_us - alive_us);
    }
    /* The late copy of a frame looks like another heartbeat. So does a frame that its own
     * repetition has overtaken. */
    if (n->beats_open > 0 || w->seen[SEEN_FRAME_DOUBLE] > 0 || w->seen[SEEN_LEASE_ASK_LATE] > 0) {
        return;
    }
    w->seen[SEEN_SILENCE_CHECKED]++;
    if (alive_us > n->answered_us + GRAIN_US) {
        world_fail(w, "node %" PRIu64 " was silent for %" PRIu64 " us before its last sign of life",
                   c->node_id, alive_us - n->answered_us);
    }
}

static enum err refusal(const struct model_node *n, const struct command *c, uint64_t names)
{
    if ((c->flags & COMMAND_IF_REVISION) != 0) {
        return n->leased && n->up && n->revision == c->if_revision ? ERR_OK
                                                                   : ERR_PRECONDITION_FAILED;
    }
    return n->leased || names > 0 || n->id != 0 ? ERR_OK : ERR_NODE_NOT_FOUND;
}

/* From now on, nodes with the same address may end earlier than their clients rely on. */
static void note_rivals(struct model_nodes *m, const struct model_node *started)
{
    const uint64_t end_us = m->world->now_us + MS(LEASES_RIVAL_MS) - GRAIN_US;

    for (unsigned i = 0; i < m->runtimes && started->address != 0; i++) {
        struct model_node *n = &m->rows[MODEL_NODES_MAX + i];

        if (n != started && n->address == started->address) {
            n->rival_us = m->world->now_us;
            n->promised_us = end_us < n->promised_us ? end_us : n->promised_us;
        }
    }
}

static void raise_longest(struct model_node *n, uint32_t ttl_ms)
{
    n->longest_ms = ttl_ms > n->longest_ms ? ttl_ms : n->longest_ms;
}

void model_nodes_forget_ttls(struct model_nodes *m)
{
    for (unsigned i = 0; i < MODEL_NODES_MAX + m->runtimes; i++) {
        m->rows[i].longest_ms = m->rows[i].ttl_ms;
        m->rows[i].began_us = m->world->now_us;
    }
}

void model_nodes_forget_inherited(struct model_nodes *m, uint64_t id)
{
    struct model_node *n = node(m, id);

    if (n->revision == n->incarnation) {
        n->longest_ms = n->ttl_ms;
    }
}

/* Returns 0 if the lease lacks the attribute. No value in a run has more than 255 bytes. */
static uint64_t hash_attribute(const struct command *c, const char *key)
{
    const char *bytes = c->node.attributes;
    size_t at = 0;

    while (at < c->node.attributes_len) {
        const size_t key_len = (uint8_t)bytes[at];
        const size_t value_len = (uint8_t)bytes[at + 1];

        at += 3;
        if (key_len == strlen(key) && memcmp(bytes + at, key, key_len) == 0) {
            return model_singletons_hash(bytes + at + key_len, value_len);
        }
        at += key_len + value_len;
    }
    return 0;
}

static bool has_attribute(const struct command *c, const char *key, const char *value)
{
    return hash_attribute(c, key) == model_singletons_hash(value, strlen(value));
}

static enum singleton_kind kind_of_lease(const struct command *c)
{
    if (has_attribute(c, "callsign.role", "job")) {
        return SINGLETON_JOB;
    }
    return has_attribute(c, "callsign.role", "service") ? SINGLETON_SERVICE : SINGLETON_NO_KIND;
}

static uint64_t hash_host(const struct command *c)
{
    const uint64_t host = hash_attribute(c, "callsign.host");
    size_t len = 0;

    if (host != 0) {
        return host;
    }
    while (len < c->node.address_len && c->node.address[len] != ':') {
        len++;
    }
    return model_singletons_hash(c->node.address, len);
}

static void take_lease(struct model_nodes *m, const struct command *c, uint64_t revision)
{
    struct model_node *n = node(m, c->node_id);

    if (c->node.ttl_ms > COMMAND_TTL_MAX_MS) {
        m->world->seen[SEEN_LONG_LEASE]++;
        if (!m->long_leases) {
            world_fail(m->world, "a long lease is granted before its feature level");
        }
    }
    if (!n->up) {
        n->longest_ms = n->leased ? n->ttl_ms : 0;
    }
    if (!n->up || model_nodes_begins(c)) {
        n->began_us = m->world->now_us;
        n->client = m->clients ? model_singletons_hash(c->context.name, c->context.name_len) : 0;
    }
    raise_longest(n, c->node.ttl_ms);
    n->leads = hash_attribute(c, "callsign.lead") != 0;
    n->kind = kind_of_lease(c);
    n->is_checked = has_attribute(c, "callsign.start", "checked");
    n->host = hash_host(c);
    n->pid = hash_attribute(c, "callsign.pid");
    n->parent = hash_attribute(c, "callsign.parent");
    n->incarnation = n->leased ? n->incarnation : 0;
    if (model_nodes_begins(c) || (n->incarnation != 0 && !n->up)) {
        n->ended = n->incarnation;
        n->incarnation = revision;
        n->leased = false; /* the next lease is a change in any case */
    }
    n->ttl_ms = c->node.ttl_ms;
    n->answered_us = m->world->now_us;
    n->taken_us = m->world->now_us;
    n->promised_us = 0; /* the new lease may have a different ttl */
    set(m, n, true, revision);
    n->taken = n->revision;
    if (n->id != 0) {
        n->address =
            c->node.address_len > 0 ? history_hash(c->node.address, c->node.address_len) : 0;
        note_rivals(m, n);
    }
}

struct verdict model_nodes_apply(struct model_nodes *m, const struct command *c, uint64_t names,
                                 uint64_t *revision)
{
    struct model_node *n = node(m, c->node_id);
    struct verdict v = {0};

    if (c->op == COMMAND_NODE_UP && n->removed) {
        v.err = ERR_NODE_NOT_FOUND;
    } else if (c->op == COMMAND_NODE_UP && (c->flags & COMMAND_INCARNATION) != 0 &&
               c->incarnation != 0 && !n->up) {
        v.err = ERR_NODE_DOWN;
    } else if (c->op == COMMAND_NODE_UP) {
        v.created = !n->leased || !n->up || model_nodes_begins(c);
        v.changed = true;
        v.removed = model_nodes_begins(c) ? names : 0;
        m->world->seen[SEEN_INCARNATION] += v.removed > 0;
        take_lease(m, c, ++*revision);
    } else {
        v.err = refusal(n, c, names);
        if (v.err == ERR_OK && n->id != 0 && (c->flags & COMMAND_IF_REVISION) == 0) {
            m->world->seen[SEEN_RUNTIME_REMOVED] += !n->removed;
            n->removed = true;
        }
        if (v.err == ERR_OK && (n->leased ? n->up : names > 0)) {
            v.changed = true;
            v.removed = names;
            m->world->seen[SEEN_NODE_DOWN] += names > 0;
            set(m, n, false, ++*revision);
            if ((c->flags & COMMAND_IF_REVISION) != 0) {
                judge_end(m, n, c->node_id);
                judge_silence(m, n, c);
            }
        }
    }
    v.revision = *revision;
    return v;
}

struct verdict model_nodes_join(struct model_nodes *m, const struct command *c, uint64_t *revision)
{
    struct verdict v = {.revision = *revision};
    struct model_node *n;

    if (!m->control || (c->op == COMMAND_RUNTIME_JOIN && !m->authority)) {
        v.err = ERR_PRECONDITION_FAILED;
    } else if (c->op == COMMAND_AUTHORITY_SET) {
        v.created = !m->authority;
        m->authority = true;
    } else {
        CHECK(m->runtimes < MODEL_RUNTIMES_MAX && *revision >= MODEL_RUNTIMES_FROM);
        v.created = v.changed = true;
        v.revision = ++*revision;
        if (model_nodes_runtime(m, v.revision) != NULL) {
            world_fail(m->world, "a second lunatic node has the id %" PRIu64, v.revision);
        }
        n = &m->rows[MODEL_NODES_MAX + m->runtimes++];
        n->id = v.revision;
        m->world->seen[SEEN_RUNTIME]++;
    }
    return v;
}

/* Lunatic nodes and their leases are not replaced by the backup. */
static void keep_runtimes(struct model_nodes *m, uint64_t revision)
{
    for (unsigned i = 0; i < m->runtimes; i++) {
        struct model_node *n = &m->rows[MODEL_NODES_MAX + i];

        n->leased = n->leased && !n->removed;
        if (n->leased) {
            n->revision = revision;
            n->taken_us = m->world->now_us;
            n->taken = revision;
        }
    }
}

bool model_nodes_outlived(const struct model_nodes *m, uint64_t id, const struct model_lease *l)
{
    const struct model_node *n = &m->rows[id];
    const uint64_t restored = l->ttl_ms != 0 ? l->incarnation : 0;

    if (!n->leased || n->incarnation == 0 || (l->ttl_ms == 0 && !l->has_names)) {
        return false;
    }
    return !n->up || n->incarnation != restored;
}

bool model_nodes_continues(const struct model_nodes *m, uint64_t id, const struct model_lease *l)
{
    const struct model_node *n = &m->rows[id];
    const uint64_t incarnation = n->leased ? n->incarnation : 0;

    if (n->up && n->client != 0) {
        return false; /* the client changes, because the leases in these backups have none */
    }
    return l->ttl_ms != 0 && !model_nodes_outlived(m, id, l) && incarnation == l->incarnation;
}

void model_nodes_restore(struct model_nodes *m, const struct model_lease leases[MODEL_NODES_MAX],
                         uint64_t revision)
{
    for (unsigned i = 0; i < MODEL_NODES_MAX; i++) {
        struct model_node *n = &m->rows[i];
        const bool outlived = model_nodes_outlived(m, i, &leases[i]);
        const bool up = leases[i].ttl_ms != 0 && !outlived;

        if (!n->up || !model_nodes_continues(m, i, &leases[i])) {
            n->longest_ms = n->up ? n->ttl_ms : 0;
            n->began_us = m->world->now_us;
        }
        raise_longest(n, leases[i].ttl_ms);
        n->leads = false;
        n->kind = SINGLETON_NO_KIND;
        n->is_checked = false;
        n->host = 0;
        n->pid = 0;
        n->client = 0;
        if (!outlived) {
            n->incarnation = up ? leases[i].incarnation : 0;
            n->ttl_ms = leases[i].ttl_ms;
        }
        m->world->seen[SEEN_OUTLIVED] += outlived;
        n->leased = up || outlived;
        n->up = up;
        n->revision = n->leased ? revision : 0;
        n->changed_us = m->world->now_us;
        n->taken_us = m->world->now_us;
        n->taken = revision;
        n->promised_us = 0; /* it belonged to the previous lease */
        add_turn(n, revision);
    }
    keep_runtimes(m, revision);
}

/* The clock of a replica may be a tenth too fast. */
uint64_t model_nodes_sure_us(const struct world *w, uint64_t ttl_ms)
{
    return MS(ttl_ms) - GRAIN_US - (w->tuning.drift ? MS(ttl_ms) / 10 : 0);
}

/* The replica that received the request measures how long it has waited, also with such a clock. */
uint64_t model_nodes_until_us(const struct world *w, uint64_t since_us, uint64_t ttl_ms)
{
    const uint64_t doubt_us = w->tuning.drift ? (w->now_us - since_us) / 5 : 0;

    return since_us + model_nodes_sure_us(w, ttl_ms) - doubt_us;
}

/* Stores until when the client relies on the lease. */
static void promise(struct model_nodes *m, uint64_t id, uint64_t since_us, uint64_t ttl_ms)
{
    struct model_node *n = node(m, id);
    uint64_t until_us = model_nodes_until_us(m->world, since_us, ttl_ms);

    if (since_us > n->renewed_us) {
        n->renewed_us = since_us;
    }
    if (since_us <= n->rival_us && until_us > n->rival_us + MS(LEASES_RIVAL_MS) - GRAIN_US) {
        until_us = n->rival_us + MS(LEASES_RIVAL_MS) - GRAIN_US;
    }
    if (until_us > n->promised_us) {
        n->promised_us = until_us;
    }
    /* The lease ended between request and answer, and was not granted again since. */
    if (n->expired_us >= since_us && n->expired_us < until_us && n->taken < n->expired) {
        world_fail(m->world,
                   "node %" PRIu64 " was granted its lease of %" PRIu64 " for %" PRIu64
                   " us, which had ended at %" PRIu64,
                   id, since_us, until_us - since_us, n->expired_us);
    }
}

void model_nodes_taken(struct model_nodes *m, const struct command *c, uint64_t revision,
                       uint64_t since_us)
{
    if (node(m, c->node_id)->revision == revision) {
        promise(m, c->node_id, since_us, c->node.ttl_ms);
    }
}

/* The state of the node at `revision`. */
static struct model_node_turn turn_at(const struct model_node *n, uint64_t revision)
{
    uint64_t i = n->turns_count;

    while (i > 0 && n->turns[(i - 1) % MODEL_NODES_TURNS_MAX].revision > revision) {
        i--;
        CHECK(n->turns_count - i < MODEL_NODES_TURNS_MAX);
    }
    return i > 0 ? n->turns[(i - 1) % MODEL_NODES_TURNS_MAX] : (struct model_node_turn){0};
}

/* The true answer to a heartbeat at `revision`. */
static enum err beat_at(const struct model_node *n, uint64_t incarnation, uint64_t revision)
{
    const struct model_node_turn t = turn_at(n, revision);
    const enum err err = judge_incarnation(incarnation, t.incarnation);

    if (err == ERR_INCARNATION_ENDED) {
        return err;
    }
    return err == ERR_OK && t.up ? ERR_OK : ERR_NODE_NOT_FOUND;
}

static void judge_revision(struct model_nodes *m, const struct service_request *r)
{
    const uint64_t id = r->command.node_id;

    if (beat_at(node(m, id), r->command.incarnation, r->revision) != r->err) {
        world_fail(m->world,
                   "a heartbeat of node %" PRIu64 " is answered %s at revision %" PRIu64
                   ", where that is not so",
                   id, err_code(r->err), r->revision);
    }
}

void model_nodes_beat_sent(struct model_nodes *m, uint64_t id)
{
    node(m, id)->beats_open++;
}

void model_nodes_beat(struct model_nodes *m, const struct service_request *r, uint64_t since_us)
{
    const uint64_t id = r->command.node_id;
    const enum err err = r->err;
    struct model_node *n = node(m, id);
    bool since = n->changed_us < since_us;

    if (err == ERR_OK) {
        m->world->seen[SEEN_HEARTBEAT]++;
        n->answered_us = m->world->now_us;
        if (since && !n->up) {
            world_fail(m->world, "a heartbeat of node %" PRIu64 " is granted, but it is down", id);
        }
        m->world->seen[SEEN_LONG_HEARTBEAT] += r->ask.ttl_ms > COMMAND_TTL_MAX_MS;
        if (n->taken_us < since_us && r->ask.ttl_ms != n->ttl_ms) {
            world_fail(m->world,
                       "a heartbeat of node %" PRIu64 " grants another ttl than its lease", id);
        }
        /* If the lease was replaced since, the answer may be about either of the two. */
        if (n->taken_us <= since_us) {
            promise(m, id, since_us, r->ask.ttl_ms);
        }
    } else if (err == ERR_NODE_NOT_FOUND) {
        m->world->seen[SEEN_HEARTBEAT_LATE]++;
        if (since && n->up && r->command.incarnation == 0) {
            world_fail(m->world, "a heartbeat of node %" PRIu64 " is refused, but it is up", id);
        }
    } else if (err == ERR_INCARNATION_ENDED) {
        m->world->seen[SEEN_INCARNATION_ENDED]++;
    } else if (err_class(err) != ERR_CLASS_DEFINITE || err == ERR_NOT_CAUGHT_UP) {
        world_fail(m->world, "a heartbeat is answered %s", err_code(err));
    }
    if (err_class(err) != ERR_CLASS_DEFINITE) {
        n->beats_open--;
        judge_revision(m, r);
    }
}

/* Whether the turns that are kept still have the state at `revision`. */
static bool remembers(const struct model_node *n, uint64_t revision)
{
    return n->turns_count < MODEL_NODES_TURNS_MAX ||
           n->turns[n->turns_count % MODEL_NODES_TURNS_MAX].revision <= revision;
}

void model_nodes_judge_runtime_list(struct model_nodes *m, const struct runtime_list *made)
{
    for (unsigned i = 0; i < made->count; i++) {
        const struct runtime_list_node *shown = &made->at[i];
        const struct model_node *n = model_nodes_runtime(m, shown->runtime.id);

        if (n == NULL) {
            world_fail(m->world, "a runtime list has node %" PRIu64 ", which did not join",
                       shown->runtime.id);
            return;
        }
        if ((shown->up && shown->runtime.state != RUNTIME_STARTED) ||
            (remembers(n, made->revision) && shown->up != turn_at(n, made->revision).up)) {
            world_fail(m->world,
                       "a runtime list of revision %" PRIu64 " says that node %" PRIu64 " is %s",
                       made->revision, n->id, shown->up ? "up" : "not up");
        }
    }
}

bool model_nodes_all_ended(const struct model_nodes *m)
{
    for (unsigned i = 0; i < MODEL_NODES_MAX + m->runtimes; i++) {
        if (m->rows[i].leased && m->rows[i].up && m->rows[i].ttl_ms <= COMMAND_TTL_MAX_MS) {
            return false;
        }
    }
    return true;
}
