#include "consensus/consensus.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "command.h"
#include "consensus/consensus_heap.h"
#include "consensus/consensus_mark.h"
#include "consensus/consensus_room.h"
#include "consensus/consensus_stats.h"
#include "registry.h"

enum {
    /* raftio reports a snapshot that was lost with its connection, and does not restart one that is
     * in transfer. This timeout covers all other cases. */
    INSTALL_SNAPSHOT_TIMEOUT_MS = 10000,
    CATCH_UP_ROUNDS_MAX = 10,
    CATCH_UP_ROUND_MS = 10000,
    /* Time for an election before the next voter tries, in heartbeats (libraft's ticks). */
    TURN_HEARTBEATS = 3,
};

static void on_fsm_fatal(void *data, enum err err, const char *what)
{
    struct consensus *c = data;

    c->fatal(c->data, err, what);
}

static bool on_may_snapshot(void *data)
{
    struct consensus *c = data;

    return guard_may_snapshot(&c->raftio.guard);
}

/* --- Start and stop -------------------------------------------------------- */

static void tune(struct consensus *c)
{
    const struct consensus_config *k = &c->config;

    raft_set_election_timeout(&c->raft, k->election_timeout_ms);
    raft_set_heartbeat_timeout(&c->raft, k->heartbeat_ms);
    raft_set_snapshot_threshold(&c->raft, k->snapshot_threshold);
    raft_set_snapshot_trailing(&c->raft, k->snapshot_trailing);
    raft_set_install_snapshot_timeout(&c->raft, INSTALL_SNAPSHOT_TIMEOUT_MS);
    raft_set_max_catch_up_rounds(&c->raft, CATCH_UP_ROUNDS_MAX);
    raft_set_max_catch_up_round_duration(&c->raft, CATCH_UP_ROUND_MS);
    raft_set_pre_vote(&c->raft, true);
}

enum err consensus_init(struct consensus *c, const struct consensus_config *config,
                        const struct consensus_env *env, char *errmsg, size_t errmsg_len)
{
    struct raftio_env rio = {
        .disk = env->disk, .net = env->net, .fatal = env->fatal, .data = env->data};
    char address[RAFTIO_ADDRESS_MAX];
    int rv;

    consensus_heap_set();
    memset(c, 0, sizeof *c);
    c->config = *config;
    c->fatal = env->fatal;
    c->wall_ms = env->wall_ms;
    c->data = env->data;
    list_init(&c->queue);
    buf_init(&c->encoded, COMMAND_BATCH_BYTES_MAX + COMMAND_ENCODED_MAX);
    for (unsigned i = 0; i < CONSENSUS_IN_FLIGHT_MAX; i++) {
        c->flights[i].consensus = c;
        c->flights[i].slots = mem_zalloc(COMMAND_BATCH_COUNT_MAX, sizeof(struct proposal *));
    }
    fsm_init(&c->fsm, config->hash_key, on_fsm_fatal, on_may_snapshot, c);
    consensus_stats_init(c);
    raftio_init(&c->raftio, &c->raft, &rio);
    raftio_address(config->id, address);
    rv = raft_init(&c->raft, &c->raftio.io, &c->timed_fsm, config->id, address);
    if (rv != 0) {
        snprintf(errmsg, errmsg_len, "%s",
                 c->raft.errmsg[0] != '\0' ? c->raft.errmsg : raft_strerror(rv));
        consensus_fini(c);
        return ERR_STORAGE;
    }
    /* This program reads libraft's structures. Refuse to run with a library that has another
     * layout. */
    CHECK(c->raft.state == raft_state(&c->raft));
    CHECK(c->raft.last_applied == raft_last_applied(&c->raft));
    c->raft.data = c;
    tune(c);
    return ERR_OK;
}

enum err consensus_start(struct consensus *c, char *errmsg, size_t errmsg_len)
{
    int rv = raft_start(&c->raft);

    if (rv != 0) {
        snprintf(errmsg, errmsg_len, "%s", raft_errmsg(&c->raft));
        return ERR_STORAGE;
    }
    c->started = true;
    raftio_started(&c->raftio);
    return ERR_OK;
}

static void on_closed(struct raft *raft)
{
    struct consensus *c = raft->data;

    if (c->closed != NULL) {
        c->closed(c->data);
    }
}

void consensus_close(struct consensus *c, void (*closed)(void *data))
{
    struct list queue;
    struct list *link;

    c->closing = true;
    c->closed = closed;
    list_init(&queue);
    consensus_take_queue(c, &queue);
    while ((link = list_pop_front(&queue)) != NULL) {
        struct proposal *p = LIST_ENTRY(link, struct proposal, link);

        p->done(p, ERR_SHUTTING_DOWN, NULL);
    }
    raft_close(&c->raft, on_closed);
}

void consensus_fini(struct consensus *c)
{
    for (unsigned i = 0; i < CONSENSUS_IN_FLIGHT_MAX; i++) {
        free(c->flights[i].slots);
    }
    buf_fini(&c->encoded);
    raftio_fini(&c->raftio);
    fsm_fini(&c->fsm);
}

/* --- Proposing --------------------------------------------------------------- */

enum err consensus_propose(struct consensus *c, struct proposal *p)
{
    if (c->closing) {
        return ERR_SHUTTING_DOWN;
    }
    if (!consensus_leads(c)) {
        return ERR_NO_LEADER;
    }
    if (c->refusal != ERR_OK) {
        return c->refusal;
    }
    if (c->queued >= CONSENSUS_QUEUE_MAX) {
        return ERR_OVERLOADED;
    }
    p->slot = NULL;
    if (p->first) {
        list_push_front(&c->queue, &p->link);
    } else {
        list_push_back(&c->queue, &p->link);
    }
    c->queued++;
    return ERR_OK;
}

bool consensus_take_back(struct consensus *c, struct proposal *p)
{
    if (p->slot != NULL) {
        *p->slot = NULL;
        p->slot = NULL;
        c->stats.outcomes_unknown++;
        return false;
    }
    CHECK(list_linked(&p->link));
    list_remove(&p->link);
    c->queued--;
    return true;
}

void consensus_take_queue(struct consensus *c, struct list *ret_queue)
{
    list_splice_back(ret_queue, &c->queue);
    c->queued = 0;
}

static struct consensus_flight *free_flight(struct consensus *c)
{
    for (unsigned i = 0; i < CONSENSUS_IN_FLIGHT_MAX; i++) {
        if (!c->flights[i].busy) {
            return &c->flights[i];
        }
    }
    return NULL;
}

static void on_applied(struct raft_apply *req, int status, void *result)
{
    struct consensus_flight *f = req->data;
    struct consensus *c = f->consensus;
    const struct fsm_result *r = result;

    CHECK(f->busy);
    CHECK(status != 0 || (r != NULL && r->count == f->count));
    for (unsigned i = 0; i < f->count; i++) {
        struct proposal *p = f->slots[i];

        if (p == NULL) {
            continue;
        }
        f->slots[i] = NULL;
        p->slot = NULL;
        if (status == 0) {
            p->done(p, ERR_OK, &r->verdicts[i]);
        } else {
            c->stats.outcomes_unknown++;
            p->done(p, ERR_OUTCOME_UNKNOWN, NULL);
        }
    }
    if (status == 0) {
        histogram_add(&c->stats.commit, consensus_stats_now_ns() - f->began_ns);
    }
    f->busy = false;
}

static uint64_t stamp(struct consensus *c)
{
    const struct registry *r = c->fsm.registry;
    const struct logclock_sight s = {c->raft.current_term, c->raftio.io.time(&c->raftio.io),
                                     c->wall_ms(c->data), registry_log_time_ms(r),
                                     /* No key is stored, and no entry in flight can add one. */
                                     registry_keys(r) == 0 && consensus_leads_for_sure(c)};

    _Static_assert(CONSENSUS_IN_FLIGHT_MAX == 1, "the state tells whether there are keys");
    return logclock_stamp(&c->clock, &s);
}

static bool add_command(struct consensus *c, struct consensus_flight *f,
                        struct command_batch *batch, const struct command *command)
{
    buf_reset(&c->encoded);
    command_encode(command, &c->encoded);
    if (!command_batch_fits(batch, c->encoded.len)) {
        return false;
    }
    command_batch_add(batch, c->encoded.data, c->encoded.len);
    f->slots[f->count++] = NULL;
    return true;
}

/* The first command of an entry has the time for the history. `room` has space for a copy. */
static const struct command *add_time(const struct consensus *c, const struct command *command,
                                      struct command *room)
{
    if (!registry_has(c->fsm.registry, FEATURE_AUTHORS)) {
        return command;
    }
    *room = *command;
    if ((room->flags & COMMAND_AUTHORED) == 0) {
        room->flags |= COMMAND_AUTHORED;
        room->author = (struct command_author){.name_len = 0};
    }
    room->author.time_ms = c->wall_ms(c->data);
    return room;
}

/* Encodes as many waiting proposals as one entry takes and binds them to `f`. */
static void fill(struct consensus *c, struct consensus_flight *f, struct raft_buffer *ret_entry)
{
    struct command_batch batch;
    struct buf out;
    uint8_t *bytes;

    buf_init(&out, COMMAND_BATCH_BYTES_MAX);
    command_batch_begin(&batch, &out);
    f->count = 0;
    while (!list_empty(&c->queue)) {
        struct proposal *p = LIST_ENTRY(c->queue.next, struct proposal, link);
        struct command mark, room, timed;
        const struct command *command =
            p->forwarded ? p->command : registry_writable(c->fsm.registry, p->command, &room);

        if (f->count == 0) {
            command = add_time(c, command, &timed);
        }
        /* A mark precedes the first write of the entry, so it always fits. */
        CHECK(!consensus_mark_due(c, p->command, &mark) || add_command(c, f, &batch, &mark));
        if (!add_command(c, f, &batch, command)) {
            break;
        }
        list_remove(&p->link);
        c->queued--;
        p->slot = &f->slots[f->count - 1];
        *p->slot = p;
    }
    command_batch_end(&batch, stamp(c));
    CHECK(!out.overflow && f->count > 0);
    bytes = raft_malloc(out.len);
    CHECK(bytes != NULL);
    memcpy(bytes, out.data, out.len);
    *ret_entry = (struct raft_buffer){.base = bytes, .len = out.len};
    buf_fini(&out);
}

/* libraft refused the entry, so nothing happened. Puts the proposals back at the head of the queue,
 * in their order. */
static void unfill(struct consensus *c, struct consensus_flight *f)
{
    struct list back;

    list_init(&back);
    for (unsigned i = 0; i < f->count; i++) {
        struct proposal *p = f->slots[i];

        if (p != NULL) {
            p->slot = NULL;
            list_push_back(&back, &p->link);
            f->slots[i] = NULL;
            c->queued++;
        }
    }
    c->marked_term = 0;
    c->levelled_term = 0;
    f->count = 0;
    list_splice_back(&back, &c->queue);
    list_splice_back(&c->queue, &back);
}

void consensus_flush(struct consensus *c)
{
    struct consensus_flight *f;
    struct raft_buffer entry;
    int rv;

    while (!list_empty(&c->queue) && !c->closing && consensus_leads(c) &&
           consensus_mark_settled(c) && consensus_room_settled(c) && (f = free_flight(c)) != NULL) {
        consensus_room_refuse(c);
        if (list_empty(&c->queue)) {
            return;
        }
        fill(c, f, &entry);
        f->apply.data = f;
        f->busy = true;
        f->began_ns = consensus_stats_now_ns();
        rv = raft_apply(&c->raft, &f->apply, &entry, 1, on_applied);
        if (rv != 0) {
            raft_free(entry.base);
            f->busy = false;
            unfill(c, f);
            if (rv != RAFT_NOTLEADER) {
                /* libraft keeps a pointer to the request that failed. */
                c->fatal(c->data, ERR_STORAGE, raft_strerror(rv));
            }
            return;
        }
        c->stats.entries_proposed++;
        c->stats.commands_proposed += f->count;
    }
}

void consensus_bound_log(struct consensus *c)
{
    const struct consensus_config *k = &c->config;

    /* A snapshot under way ends with the trailing that it began with. */
    if (c->raft.snapshot.pending.term != 0) {
        return;
    }
    raft_set_snapshot_threshold(
        &c->raft, logbound_is_due(&c->log_bound, c->raftio.snapshot_index, c->fsm.snapshot_bytes)
                      ? 1
                      : k->snapshot_threshold);
    raft_set_snapshot_trailing(&c->raft, logbound_trailing(&c->log_bound, k->snapshot_trailing));
}

void consensus_observe(struct consensus *c)
{
    uint64_t leader;

    raftio_turn(&c->raftio);
    if (c->raft.state == RAFT_UNAVAILABLE && !c->closing) {
        guard_stop_on_error(&c->raftio.guard, "libraft cannot continue", RAFT_SHUTDOWN);
    }
    leader = consensus_leader(c);
    if (leader != 0 && leader != c->seen_leader) {
        c->stats.leader_changes++;
        c->seen_leader = leader;
    }
    if (c->raft.current_term != c->seen_term) {
        c->seen_term = c->raft.current_term;
        c->stats.elections++;
    }
    consensus_stats_observe(c);
}

/* --- Transfer of leadership --------------------------------------------------- */

static void on_transferred(struct raft_transfer *req)
{
    struct consensus *c = req->data;

    c->transferring = false;
}

enum err consensus_transfer(struct consensus *c, uint64_t to)
{
    if (!consensus_leads(c) || c->transferring) {
        return ERR_NO_LEADER;
    }
    c->transfer.data = c;
    c->transferring = true;
    if (raft_transfer(&c->raft, &c->transfer, to, on_transferred) != 0) {
        c->transferring = false;
        return ERR_NO_LEADER;
    }
    return ERR_OK;
}

/* --- Elections ------------------------------------------------------------------ */

/* Number of voters that may start an election before this one when `id` is gone. The order is a
 * ring by id that starts after `id`. */
static unsigned voters_before(const struct consensus *c, uint64_t id)
{
    unsigned n = 0;

    for (unsigned i = 0; i < c->raft.configuration.n; i++) {
        uint64_t other = c->raft.configuration.servers[i].id;

        n += c->raft.configuration.servers[i].role == RAFT_VOTER && other != id &&
             other - id < c->config.id - id;
    }
    return n;
}

/* Only the pre-vote starts early. It succeeds only if a majority has lost the leader as well, and
 * it changes no term. Safety never depends on timers. */
void consensus_on_link_lost(struct consensus *c, uint64_t id)
{
    struct raft *r = &c->raft;
    raft_time now_ms, wait_ms, early_ms;

    if (!c->started || c->closing || r->state != RAFT_FOLLOWER ||
        r->follower_state.current_leader.id != id) {
        return;
    }
    r->follower_state.current_leader.id = 0;
    now_ms = c->raftio.io.time(&c->raftio.io);
    wait_ms = (raft_time)voters_before(c, id) * TURN_HEARTBEATS * c->config.heartbeat_ms;
    early_ms = r->follower_state.randomized_election_timeout;
    if (wait_ms < early_ms && now_ms >= early_ms) {
        r->election_timer_start = now_ms - early_ms + wait_ms;
    }
}

void consensus_on_founded(struct consensus *c)
{
    struct raft *r = &c->raft;
    const raft_time now_ms = c->raftio.io.time(&c->raftio.io);

    if (r->state == RAFT_FOLLOWER && now_ms >= r->election_timeout &&
        now_ms - r->election_timeout < r->election_timer_start) {
        r->election_timer_start = now_ms - r->election_timeout;
    }
}

/* --- State ---------------------------------------------------------------------- */

bool consensus_leads(const struct consensus *c)
{
    return c->started && c->raft.state == RAFT_LEADER && c->raft.transfer == NULL;
}

bool consensus_leads_for_sure(const struct consensus *c)
{
    return c->started && c->raft.state == RAFT_LEADER &&
           c->raftio.guard.committed_term == c->raft.current_term;
}

uint64_t consensus_leader(struct consensus *c)
{
    const char *address;
    raft_id id;

    if (!c->started || c->closing) {
        return 0;
    }
    raft_leader(&c->raft, &id, &address);
    return id;
}

uint64_t consensus_term(const struct consensus *c)
{
    return c->raft.current_term;
}

uint64_t consensus_commit_index(const struct consensus *c)
{
    return c->raft.commit_index;
}

uint64_t consensus_applied_index(const struct consensus *c)
{
    return c->raft.last_applied;
}

uint64_t consensus_last_index(const struct consensus *c)
{
    return c->raftio.next_index - 1;
}

uint64_t consensus_last_term(const struct consensus *c)
{
    return c->raftio.last_term;
}

uint64_t consensus_stored_index(const struct consensus *c)
{
    return c->raft.last_stored;
}

uint64_t consensus_snapshot_index(const struct consensus *c)
{
    return c->raftio.snapshot_index;
}

const char *consensus_state(const struct consensus *c)
{
    switch (c->raft.state) {
    case RAFT_LEADER:
        return "leader";
    case RAFT_CANDIDATE:
        return "candidate";
    case RAFT_FOLLOWER:
        return "follower";
    default:
        return "unavailable";
    }
}

bool consensus_pristine(const struct consensus *c)
{
    return c->raft.current_term <= 1 && c->raft.voted_for == 0 && consensus_last_index(c) <= 1;
}

unsigned consensus_members(const struct consensus *c)
{
    return c->raft.configuration.n;
}

uint64_t consensus_member(const struct consensus *c, unsigned i, int *ret_role)
{
    CHECK(i < c->raft.configuration.n);
    *ret_role = c->raft.configuration.servers[i].role;
    return c->raft.configuration.servers[i].id;
}

unsigned consensus_voters(const struct consensus *c)
{
    return guard_voters(&c->raft);
}

bool consensus_is_voter(const struct consensus *c, uint64_t id)
{
    const struct raft_configuration *conf = &c->raft.configuration;
    unsigned i = guard_server_at(&c->raft, id);

    return i < conf->n && conf->servers[i].role == RAFT_VOTER;
}

uint64_t consensus_match_index(const struct consensus *c, uint64_t id)
{
    return c->started ? guard_match_index(&c->raft, id) : 0;
}
