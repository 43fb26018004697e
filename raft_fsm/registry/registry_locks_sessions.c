/*
 * The sessions of locks (locks.h), which follow the leases of their nodes.
 */
#include "raft_fsm/registry/registry_locks_internal.h"

#include <sys/param.h>

#include "raft_fsm/commands/command.h"
#include "raft_fsm/feature.h"
#include "raft_fsm/locks/ticket_key.h"
#include "raft_fsm/registry/registry_internal.h"

/* The time that a holder may count with. It is limited for a long lease, or a former holder would
 * block its successor for days. Responses have the same limit in ttl_ms. */
static uint32_t lock_ttl_ms(const struct node_lease *lease)
{
    return MIN(lease->ttl_ms, (uint32_t)COMMAND_TTL_MAX_MS);
}

static uint32_t find_ttl_ms(const struct registry *r, uint64_t node_id)
{
    const struct node_lease *lease = nodes_find_running_lease(&r->nodes, node_id);

    return lease != NULL ? lock_ttl_ms(lease) : 0;
}

static void add_news(struct registry *r, uint64_t node_id)
{
    struct registry_locking *k = &r->locking;

    k->news_nodes[k->news_count % REGISTRY_LOCKS_NEWS_MAX] = node_id;
    k->news_count++;
}

struct lock_session *registry_locks_open_session(struct registry *r, uint64_t node_id)
{
    struct lock_session *s = locks_find_live(r->locks, node_id);
    struct lock_session_terms terms = {.node_id = node_id};
    const struct node_lease *lease;

    if (s != NULL) {
        return s;
    }
    lease = nodes_find_running_lease(&r->nodes, node_id);
    if (lease != NULL) {
        terms.incarnation = lease->incarnation;
        terms.ttl_ms = lock_ttl_ms(lease);
    }
    return locks_add_session(r->locks, &terms);
}

/* An empty live session is kept if its lease once had a longer ttl_ms, because the client may still
 * rely on that time when it takes a lock. */
void registry_locks_tidy_session(struct registry *r, struct lock_session *s)
{
    if (s->count > 0) {
        return;
    }
    if (s->terms.state != LOCK_SESSION_LIVE ||
        s->terms.ttl_ms <= find_ttl_ms(r, s->terms.node_id)) {
        locks_remove_session(r->locks, s);
    }
}

void registry_locks_tell(struct registry *r, const struct lock *l)
{
    struct lock_session_terms terms = l->session->terms;

    terms.news = l->version;
    locks_set_session(r->locks, l->session, &terms);
    add_news(r, terms.node_id);
}

/* Touches the free names that may be reserved for the session (lock_session_reserves()). */
static void touch_reserved(struct registry *r, const struct lock_session *s)
{
    unsigned left = MIN(s->counts[LOCK_WAITS], REGISTRY_LOCKS_STEP);

    if (s->terms.presence != LOCK_CLIENT_MISSED) {
        return;
    }
    for (struct list *at = s->tickets.next; left > 0; at = at->next) {
        const struct lock *l = LIST_ENTRY(at, struct lock, record.link);
        const struct record_key name = ticket_key_name(&l->record);
        struct owner owner;

        if (l->stage != LOCK_WAITS) {
            continue;
        }
        left--;
        if (!registry_find(r, name.env_id, name.name, name.name_len, &owner)) {
            registry_locks_touch(r, &name);
        }
    }
}

/* --- The end of a session ---------------------------------------------------------- */

static void set_state(struct registry *r, struct lock_session *s, enum lock_session_state state)
{
    struct lock_session_terms terms = s->terms;

    terms.state = state;
    locks_set_session(r->locks, s, &terms);
    s->clock = (struct lock_clock){.term = 0};
}

/* Ends the session and removes some of its tickets. It is freed with the last one. */
static void sweep(struct registry *r, struct lock_session *s)
{
    unsigned count = s->count;

    set_state(r, s, LOCK_SESSION_ENDED);
    if (count == 0) {
        locks_remove_session(r->locks, s);
    } else if (count > REGISTRY_LOCKS_STEP) {
        count = REGISTRY_LOCKS_STEP;
        r->locking.stats.sweeps++;
    }
    for (unsigned i = 0; i < count; i++) {
        registry_locks_drop(r, LIST_ENTRY(s->tickets.next, struct lock, record.link));
        registry_heap_sweep(r->kept, REGISTRY_SWEEP_OBJECTS);
    }
}

static bool has_blockers(const struct lock_session *s)
{
    return s->count > locks_count_waiters(s);
}

/* The session remembers the client, because its lease can be replaced or forgotten. */
static void keep_client(struct registry *r, struct lock_session *s, const struct node_lease *lease)
{
    struct lock_session_terms terms = s->terms;

    if (lease != NULL) {
        terms.client = nodes_client_of(lease);
        locks_set_session(r->locks, s, &terms);
    }
}

/* Ends a live session, or lets it linger. `may_work` is true if a holder may have time left.
 * `lease` is the one that ends, or NULL. */
static void close_session(struct registry *r, struct lock_session *s,
                          const struct node_lease *lease, bool may_work)
{
    add_news(r, s->terms.node_id);
    registry_recording_note_close(r, s);
    if (may_work && s->terms.ttl_ms > 0 && has_blockers(s)) {
        touch_reserved(r, s);
        set_state(r, s, LOCK_SESSION_LINGERS);
        keep_client(r, s, lease);
        registry_recording_note_lingering(r, s);
    } else {
        sweep(r, s);
    }
}

void registry_locks_note_end(struct registry *r, uint64_t node_id, enum lock_end end)
{
    struct lock_session *s = locks_find_live(r->locks, node_id);
    uint32_t ttl_ms;
    bool was_longer;

    if (s == NULL) {
        return;
    }
    ttl_ms = find_ttl_ms(r, node_id);
    was_longer = s->terms.ttl_ms > ttl_ms;
    s->ended_ms = r->log_time_ms;
    if (end == LOCK_END_EXPIRED && s->ended_ms > ttl_ms) {
        s->ended_ms -= ttl_ms;
    }
    if (end != LOCK_END_DELETED) {
        r->locking.stats.lost += s->counts[LOCK_HOLDS];
    }
    close_session(r, s, nodes_find_lease(&r->nodes, node_id),
                  end == LOCK_END_EARLY || (end == LOCK_END_EXPIRED && was_longer));
}

/* --- Deleting a node that has former holders ------------------------------------------ */

bool registry_locks_releases_formers(const struct registry *r, const struct command *c)
{
    const unsigned by_leader = COMMAND_IF_REVISION | COMMAND_EARLY;
    const struct node_lease *lease;

    if (c->op != COMMAND_NODE_DOWN || (c->flags & by_leader) != 0) {
        return false;
    }
    if (!registry_has(r, FEATURE_FORMER_HOLDERS)) {
        return false;
    }
    if ((c->flags & COMMAND_INCARNATION) != 0) {
        return true;
    }
    /* A program without incarnations revokes its own lease with the same request. It cannot know
     * whether the program that had the lease before has stopped. */
    lease = nodes_find_running_lease(&r->nodes, c->node_id);
    return lease == NULL || lease->incarnation != 0;
}

bool registry_locks_has_formers(const struct lock_session *s)
{
    /* The timer of a plain entry also stands for its earlier owners, on any node. */
    const bool is_timer = s->count == s->counts[LOCK_PLAIN_LOST];

    return s->terms.state == LOCK_SESSION_LINGERS && !is_timer;
}

static bool is_released_by(const struct lock_session *s, const struct command *c)
{
    if (!registry_locks_has_formers(s)) {
        return false;
    }
    return (c->flags & COMMAND_INCARNATION) == 0 || s->terms.incarnation == c->incarnation;
}

void registry_locks_release_formers(struct registry *r, const struct command *c, struct verdict *v)
{
    const bool is_lease_gone =
        v->err == ERR_NODE_NOT_FOUND || v->err == ERR_NODE_DOWN || v->err == ERR_INCARNATION_ENDED;
    struct lock_session *next;
    unsigned tickets = 0;

    if (v->err != ERR_OK && !is_lease_gone) {
        return;
    }
    for (struct lock_session *s = locks_next_closing(r->locks, c->node_id, 0); s != NULL;
         s = next) {
        next = locks_next_closing(r->locks, c->node_id, s->terms.number);
        if (!is_released_by(s, c)) {
            continue;
        }
        v->err = ERR_OK;
        tickets += s->count;
        if (tickets <= REGISTRY_LOCKS_STEP) {
            sweep(r, s);
        } else {
            set_state(r, s, LOCK_SESSION_ENDED); /* the leader removes its tickets in steps */
            r->locking.stats.sweeps++;
        }
    }
}

/* --- Other changes of a lease --------------------------------------------------------- */

/* A client that names no incarnation may not notice that another one has taken a new lease for its
 * node. Up to release 0.4.0, it then counts with the ttl_ms that it had asked for. */
uint32_t registry_locks_ttl_before(const struct registry *r, uint64_t node_id, bool continues)
{
    const struct node_lease *lease = nodes_find_lease(&r->nodes, node_id);
    const struct lock_session *s = locks_find_live(r->locks, node_id);

    if (lease == NULL) {
        return 0;
    }
    if (!registry_has(r, FEATURE_LONGEST_TTL)) {
        return continues ? lock_ttl_ms(lease) : 0;
    }
    return s != NULL ? s->terms.ttl_ms : lock_ttl_ms(lease);
}

void registry_locks_forget_ttl(struct registry *r, uint64_t node_id)
{
    struct lock_session *s = locks_find_live(r->locks, node_id);
    const struct node_lease *lease;

    if (s == NULL || s->count > 0 || !registry_has(r, FEATURE_LONGEST_TTL)) {
        return;
    }
    /* If the lease was replaced, the longer ttl_ms may be one of this incarnation. */
    lease = nodes_find_lease(&r->nodes, node_id);
    if (lease->revision == lease->incarnation) {
        locks_remove_session(r->locks, s);
    }
}

void registry_locks_note_lease(struct registry *r, const struct node_lease *lease,
                               uint32_t ttl_before_ms)
{
    const uint32_t longest_ms = MAX(lock_ttl_ms(lease), ttl_before_ms);
    struct lock_session *s;

    if (!registry_has(r, FEATURE_LOCKS)) {
        return;
    }
    if (lock_ttl_ms(lease) < ttl_before_ms) {
        s = registry_locks_open_session(r, lease->node_id);
    } else {
        s = locks_find_live(r->locks, lease->node_id);
    }
    if (s == NULL) {
        return;
    }
    registry_recording_note_lease(r, s);
    if (s->terms.ttl_ms < longest_ms) {
        struct lock_session_terms terms = s->terms;

        terms.ttl_ms = longest_ms;
        locks_set_session(r->locks, s, &terms);
    }
    registry_locks_tidy_session(r, s);
}

/* --- Clients that have disconnected ------------------------------------------------------ */

/*
 *   PRESENT      -> MISSED   COMMAND_LOCKS_AWAY; without FEATURE_ROLL_CALLS it leads to AWAY
 *   MISSED       -> AWAY     COMMAND_LOCKS_SKIP
 *   MISSED, AWAY -> PRESENT  COMMAND_LOCKS_BACK, or an acquire
 */
static void set_presence(struct registry *r, struct lock_session *s, enum lock_presence presence)
{
    struct lock_session_terms terms = s->terms;

    if (terms.presence == presence) {
        return;
    }
    touch_reserved(r, s);
    terms.presence = presence;
    locks_set_session(r->locks, s, &terms);
    s->clock = (struct lock_clock){.term = 0};
    add_news(r, terms.node_id);
}

static void move_presence(struct registry *r, uint64_t node_id, enum lock_presence from,
                          enum lock_presence to)
{
    struct lock_session *s = locks_find_live(r->locks, node_id);

    if (s != NULL && s->terms.presence == from) {
        set_presence(r, s, to);
    }
}

void registry_locks_come_back(struct registry *r, uint64_t node_id)
{
    struct lock_session *s = locks_find_live(r->locks, node_id);

    if (s == NULL) {
        return;
    }
    set_presence(r, s, LOCK_CLIENT_PRESENT);
    if (!list_empty(&s->passed)) {
        add_news(r, node_id);
    }
    for (unsigned i = 0; i < REGISTRY_LOCKS_STEP && !list_empty(&s->passed); i++) {
        struct lock *l = LIST_ENTRY(s->passed.next, struct lock, passed_link);
        const struct record_key name = ticket_key_name(&l->record);

        registry_locks_touch(r, &name);
        registry_locks_set_stage(r, l, LOCK_WAITS);
    }
}

void registry_locks_apply_to_session(struct registry *r, const struct command *c)
{
    if (c->op == COMMAND_LOCKS_BACK) {
        registry_locks_come_back(r, c->node_id);
    } else if (c->op == COMMAND_LOCKS_AWAY && registry_has(r, FEATURE_ROLL_CALLS)) {
        move_presence(r, c->node_id, LOCK_CLIENT_PRESENT, LOCK_CLIENT_MISSED);
    } else if (c->op == COMMAND_LOCKS_AWAY) {
        move_presence(r, c->node_id, LOCK_CLIENT_PRESENT, LOCK_CLIENT_AWAY);
    } else if (c->op == COMMAND_LOCKS_SKIP) {
        move_presence(r, c->node_id, LOCK_CLIENT_MISSED, LOCK_CLIENT_AWAY);
    } else {
        struct lock_session *s = locks_find_session(r->locks, c->node_id, c->session);

        if (s != NULL && s->terms.state != LOCK_SESSION_LIVE) {
            sweep(r, s);
        }
    }
}

/* --- Restoring a backup -------------------------------------------------------------------- */

/* Both leases may be NULL. */
static bool continues_session(const struct lock_session *s, const struct node_lease *restored,
                              const struct node_lease *before)
{
    if (restored == NULL || restored->incarnation != s->terms.incarnation) {
        return false;
    }
    return before == NULL || nodes_client_of(before) == nodes_client_of(restored);
}

/* Closes the live sessions whose lease the backup has not brought back. */
static void close_unleased(struct registry *r, const struct registry *old)
{
    /* Iterates backwards, because a session that is closed may be removed. */
    for (unsigned i = r->locks->sessions_count; i > 0; i--) {
        struct lock_session *s = r->locks->sessions[i - 1];
        const struct node_lease *lease = nodes_find_running_lease(&r->nodes, s->terms.node_id);
        const struct node_lease *before = nodes_find_running_lease(&old->nodes, s->terms.node_id);

        if (s->terms.state != LOCK_SESSION_LIVE) {
            continue;
        }
        if (!continues_session(s, lease, before)) {
            s->ended_ms = r->log_time_ms;
            r->locking.stats.lost += s->counts[LOCK_HOLDS];
            close_session(r, s, before, true);
        }
    }
}

struct name_list {
    struct buf names;
    struct record_key last; /* the last name, borrowed from a ticket; name_len is 0 at first */
};

static bool on_ticket(void *data, const struct record *record)
{
    struct name_list *all = data;

    if (all->last.name_len == 0 || !ticket_key_is_on(record, &all->last)) {
        all->last = ticket_key_name(record);
        buf_put_u64(&all->names, all->last.env_id);
        buf_put_u16(&all->names, (uint16_t)all->last.name_len);
        buf_put(&all->names, all->last.name, all->last.name_len);
    }
    return true;
}

static void take_all_away(struct registry *r)
{
    const struct singleton_loss loss = {.cause = SINGLETON_RESTORE, .revision = r->revision};
    struct name_list all = {.last.name_len = 0};
    struct cursor in;

    if (r->locks->weight == 0) {
        return;
    }
    buf_init(&all.names, REGISTRY_LOCKS_NAMES_BYTES_MAX);
    registry_tree_walk(r->locks->tree.root, NULL, on_ticket, &all);
    cursor_init(&in, all.names.data, all.names.len);
    while (cursor_left(&in) > 0) {
        struct record_key name = {.env_id = cursor_u64(&in)};

        name.name_len = cursor_u16(&in);
        name.name = (const char *)cursor_bytes(&in, name.name_len);
        registry_locks_note_change(r, &name, &loss);
    }
    buf_fini(&all.names);
}

void registry_locks_note_restore(struct registry *r, const struct registry *old)
{
    registry_recording_note_restore(r, old);
    close_unleased(r, old);
    for (unsigned i = 0; i < r->nodes.leases_count; i++) {
        const struct node_lease *lease = r->nodes.leases[i];

        if (lease->up) {
            registry_locks_note_lease(r, lease, find_ttl_ms(old, lease->node_id));
        }
    }
    take_all_away(r);
}

/* --- Loading a snapshot ---------------------------------------------------------------------- */

bool registry_locks_are_loadable(const struct registry *r)
{
    for (unsigned i = 0; i < r->locks->sessions_count; i++) {
        const struct lock_session *s = r->locks->sessions[i];
        const uint32_t waiters = locks_count_waiters(s);

        /* A grant must not register a name for a node that is down. */
        if (s->terms.state == LOCK_SESSION_LIVE && waiters > 0 &&
            nodes_find_running_lease(&r->nodes, s->terms.node_id) == NULL) {
            return false;
        }
    }
    return true;
}
