/* Creates, renews, ends and lists sessions. A session is a node with a lease. With a lock delay, it
 * has a second node, the "holder", whose longer lease blocks its keys after its end. */
#include "consul/sessions/session.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>

#include "base/clock.h"
#include "base/decimal.h"
#include "base/hex.h"
#include "base/thread.h"
#include "consul/store/cache.h"
#include "consul/store/plan.h"
#include "consul/store/records.h"
#include "consul/store/store.h"
#include "consul/task/duration.h"
#include "consul/task/task.h"

/* Replicas refuse leases with this attribute before callsign's own programs run out of nodes. */
#define SPARE "callsign.spare"
/* The second lease has this attribute until it is shortened to the lock delay. */
#define DELAY "consul.delay_ms"
/* The command and the console show this attribute as the place of a holder. */
#define HOST "callsign.host"

enum {
    KEPT_LEASE_MS = 20000, /* without a TTL, a session outlives its gateway by this time */
    DELAY_NONE_MS = 100,   /* clients that cannot send 0 ask for a tiny delay */
    DELAY_MAX_MS = 60000,
    PROMPT_MS = 400, /* a failure within this time is a refusal, not an outage */
};

/* The request for the lease that carries the lock delay. */
struct session_holder {
    struct task task;
    uint64_t node_id;
    uint64_t lease_ms;
    uint64_t delay_ms;
};

struct session_search {
    uint64_t holder;
    char id[SESSION_ID_SIZE];
};

struct session_listing {
    struct task *task;
    struct session_list list;
};

const char *session_name(struct task *t, const char *id)
{
    return task_format(t, SESSION_PREFIX "%s", id);
}

void session_plan_names(struct plan_batch *plan, enum callsign_op_kind kind, const char *id)
{
    const struct session_nodes nodes = session_nodes(id);

    plan_name(plan, kind, session_name(plan->task, id), nodes.own);
    if (nodes.holder != nodes.own) {
        plan_name(plan, kind, task_format(plan->task, SESSION_HOLDER_PREFIX "%s", id),
                  nodes.holder);
    }
}

/* --- Leases ------------------------------------------------------------------- */

static uint64_t delay_ms_of(const struct session *s)
{
    return howmany(s->delay_ns, DURATION_MS);
}

static uint64_t lease_ms_of(const struct session *s)
{
    const uint64_t ttl_ms = session_ttl_ms(s);

    if (ttl_ms != 0) {
        return 2 * ttl_ms;
    }
    if (s->unchecked) {
        return CALLSIGN_LONG_TTL_MAX_MS - delay_ms_of(s);
    }
    return KEPT_LEASE_MS;
}

static bool take_lease(struct task *t, uint64_t node_id, uint64_t ms, const char *const *attributes)
{
    struct callsign_node node = {.node_id = node_id,
                                 .ttl_ms = (uint32_t)MAX(ms, CALLSIGN_TTL_MIN_MS),
                                 .attributes = attributes};
    struct callsign_answer answer;

    node.timeout_ms = store_enter(t);
    if (node.timeout_ms == 0) {
        return false;
    }
    (void)callsign_node_register(t->store->client, &node, &answer);
    return store_leave(t, &answer);
}

/* Lets the second lease of an ended session run for this long. */
static bool shorten_lease(struct task *t, uint64_t node_id, uint64_t ms, const char *host)
{
    const char *const attributes[] = {SPARE, "1", "consul.ended", "1", HOST, host, NULL};

    return take_lease(t, node_id, ms, attributes);
}

/* Returns false if the node has no lease, or the task has failed. */
static bool read_lease(struct task *t, uint64_t node_id, struct callsign_node_info *ret_node)
{
    struct callsign_answer answer;

    if (store_enter(t) == 0) {
        return false;
    }
    (void)callsign_node_get(t->store->client, node_id, ret_node, &answer);
    if (!store_leave(t, &answer) || answer.result != CALLSIGN_DONE) {
        return false;
    }
    return ret_node->state == CALLSIGN_STATE_UP;
}

static enum session_state renew_lease(struct task *t, uint64_t node_id)
{
    struct callsign_answer answer;

    if (store_enter(t) == 0) {
        return SESSION_UNKNOWN;
    }
    (void)callsign_node_heartbeat(t->store->client, node_id, &answer);
    if (!store_leave(t, &answer)) {
        return SESSION_UNKNOWN;
    }
    return answer.result == CALLSIGN_DONE ? SESSION_LIVE : SESSION_ENDED;
}

static bool revoke_lease(struct task *t, uint64_t node_id)
{
    struct callsign_answer answer;
    uint64_t removed;

    if (store_enter(t) == 0) {
        return false;
    }
    (void)callsign_node_remove(t->store->client, node_id, &removed, &answer);
    return store_leave(t, &answer);
}

/* --- The description, in the attributes of the node ----------------------------- */

static bool take_described_lease(struct task *t, const struct session *s, uint64_t node_id)
{
    /* clang-format off */
    const char *const attributes[] = {
        "consul.name", s->name,
        "consul.node", s->node,
        HOST, s->node,
        "consul.ttl", s->ttl,
        "consul.delay_ns", task_format(t, "%" PRIu64, s->delay_ns),
        "consul.behavior", s->ephemeral ? "delete" : "release",
        "consul.checks", s->unchecked ? "" : "serfHealth",
        s->internal ? "consul.internal" : SPARE, "1",
        NULL,
    };
    /* clang-format on */

    return take_lease(t, node_id, lease_ms_of(s), attributes);
}

static const char *attribute_of(const struct callsign_node_info *node, const char *name)
{
    const char *value = callsign_node_attribute(node, name);

    return value != NULL ? value : "";
}

/* Returns false if the entry is not that of a session. */
static bool read_description(const struct callsign_entry *entry,
                             const struct callsign_node_info *node, struct session *s)
{
    const char *id = entry->name + strlen(SESSION_PREFIX);
    const char *delay = attribute_of(node, "consul.delay_ns");

    if (entry->node_id == 0 || entry->node_id != session_nodes(id).own || delay[0] == '\0') {
        return false;
    }
    *s = (struct session){.index = entry->revision};
    (void)text_copy(s->id, sizeof(s->id), id, strlen(id));
    (void)snprintf(s->name, sizeof(s->name), "%s", attribute_of(node, "consul.name"));
    (void)snprintf(s->node, sizeof(s->node), "%s", attribute_of(node, "consul.node"));
    (void)snprintf(s->ttl, sizeof(s->ttl), "%s", attribute_of(node, "consul.ttl"));
    (void)decimal_parse(delay, strlen(delay), &s->delay_ns);
    s->ephemeral = strcmp(attribute_of(node, "consul.behavior"), "delete") == 0;
    s->unchecked = strcmp(attribute_of(node, "consul.checks"), "") == 0;
    s->internal = strcmp(attribute_of(node, "consul.internal"), "1") == 0;
    return true;
}

/* --- The life of a session ----------------------------------------------------- */

static void choose_id(struct session *s)
{
    char own[HEX_U64_DIGITS + 1], holder[HEX_U64_DIGITS + 1];

    hex_format_u64(store_random_id(), own);
    hex_format_u64(delay_ms_of(s) > DELAY_NONE_MS ? store_random_id() : 0, holder);
    (void)snprintf(s->id, sizeof(s->id), "%.8s-%.4s-%.4s-%.4s-%.12s", own, own + 8, own + 12,
                   holder, holder + 4);
}

/* After a refusal, such as a full quota, each retry of the client would leave more leases. */
static void abandon_nodes(const struct task *t, struct session_nodes nodes)
{
    struct task cleanup;

    task_init(&cleanup, t->store);
    cleanup.deadline_ms = t->deadline_ms;
    (void)revoke_lease(&cleanup, nodes.own);
    if (nodes.holder != nodes.own) {
        (void)revoke_lease(&cleanup, nodes.holder);
    }
    task_fini(&cleanup);
}

static void *take_holder_lease(void *data)
{
    struct session_holder *holder = data;
    const char *delay = task_format(&holder->task, "%" PRIu64, holder->delay_ms);
    const char *const attributes[] = {SPARE, "1", DELAY, delay, HOST, holder->task.store->node_name,
                                      NULL};

    (void)take_lease(&holder->task, holder->node_id, holder->lease_ms, attributes);
    return NULL;
}

/* Takes both leases concurrently, because many clients create a session for each lock. */
static bool take_leases(struct task *t, const struct session *s, struct session_nodes nodes)
{
    struct session_holder holder = {.node_id = nodes.holder,
                                    .lease_ms = lease_ms_of(s) + delay_ms_of(s),
                                    .delay_ms = delay_ms_of(s)};
    pthread_t thread;

    if (nodes.holder == nodes.own) {
        return take_described_lease(t, s, nodes.own);
    }
    task_init(&holder.task, t->store);
    holder.task.deadline_ms = t->deadline_ms;
    if (thread_create(&thread, NULL, take_holder_lease, &holder) == 0) {
        (void)take_described_lease(t, s, nodes.own);
        (void)pthread_join(thread, NULL);
    } else {
        (void)task_fail(t, 500, "the gateway has too many threads");
    }
    if (holder.task.failed) {
        (void)task_fail_as(t, &holder.task);
    }
    task_fini(&holder.task);
    return !t->failed;
}

bool session_create(struct task *t, struct session *s)
{
    const uint64_t begun_ms = clock_now_ms();
    struct plan_batch plan = {.task = t};
    struct session_nodes nodes;

    if (s->node[0] != '\0' && strcmp(s->node, t->store->node_name) != 0) {
        return task_fail(
            t, 500,
            "Missing node registration: callsign supports only sessions of the gateway's own node");
    }
    (void)snprintf(s->node, sizeof(s->node), "%s", t->store->node_name);
    choose_id(s);
    nodes = session_nodes(s->id);
    session_plan_names(&plan, CALLSIGN_OP_PUT, s->id);
    if (!take_leases(t, s, nodes) || plan_send(&plan) != PLAN_APPLIED) {
        if (clock_now_ms() - begun_ms < PROMPT_MS) {
            abandon_nodes(t, nodes);
        }
        return task_fail(t, 500, "the ID of the new session is in use");
    }
    s->index = plan.revision;
    cache_put(t->store->sessions, s->id, s);
    return true;
}

enum session_state session_find(struct task *t, const char *id, struct session *ret_session)
{
    struct callsign_get get = {.env_id = t->store->env_id, .name = session_name(t, id)};
    const uint64_t own = session_nodes(id).own;
    struct callsign_node_info node;
    struct callsign_answer answer;

    if (own == 0) {
        return SESSION_ENDED;
    }
    get.timeout_ms = store_enter(t);
    if (get.timeout_ms == 0) {
        return SESSION_UNKNOWN;
    }
    (void)callsign_locate(t->store->client, &get, &node, &answer);
    if (!store_leave(t, &answer)) {
        return SESSION_UNKNOWN;
    }
    if (answer.result == CALLSIGN_NOT_FOUND ||
        !read_description(&answer.entry, &node, ret_session)) {
        return SESSION_ENDED;
    }
    cache_put(t->store->sessions, id, ret_session);
    return SESSION_LIVE;
}

enum session_state session_recall(struct task *t, const char *id, struct session *ret_session)
{
    if (cache_get(t->store->sessions, id, ret_session)) {
        return SESSION_LIVE;
    }
    return session_find(t, id, ret_session);
}

enum session_state session_renew(struct task *t, const char *id, struct session *ret_session)
{
    const struct session_nodes nodes = session_nodes(id);
    const bool was_vital = t->vital;
    enum session_state state;

    t->vital = true;
    state = session_find(t, id, ret_session);
    if (state == SESSION_LIVE && nodes.holder != nodes.own) {
        state = renew_lease(t, nodes.holder);
    }
    if (state == SESSION_LIVE) {
        state = renew_lease(t, nodes.own);
    }
    t->vital = was_vital;
    return state;
}

bool session_is_renewed(struct task *t, const char *id)
{
    struct callsign_node_info node;

    if (!read_lease(t, session_nodes(id).own, &node)) {
        return t->failed;
    }
    return !node.has_lease_left || node.lease_left_ms + SESSION_OVERDUE_MS > node.ttl_ms;
}

bool session_destroy(struct task *t, const char *id)
{
    const struct session_nodes nodes = session_nodes(id);
    struct session s;

    if (session_find(t, id, &s) != SESSION_LIVE) {
        return !t->failed;
    }
    /* In the other order, a failure between the steps would block the keys for the whole lease. */
    if (nodes.holder != nodes.own && !shorten_lease(t, nodes.holder, delay_ms_of(&s), s.node)) {
        return false;
    }
    return revoke_lease(t, nodes.own);
}

/* Whether the session has ended, while its second lease still runs. */
static bool is_in_delay(struct task *t, const char *id)
{
    const char *names[] = {task_format(t, SESSION_HOLDER_PREFIX "%s", id), session_name(t, id)};
    const struct records_query query = {.kind = RECORDS_NAMES, .keys = names, .count = 2};
    const struct session_nodes nodes = session_nodes(id);
    struct records_list found;

    if (nodes.holder == nodes.own || !records_read(t, &query, &found)) {
        return false;
    }
    return found.count == 1 && found.items[0].node_id == nodes.holder;
}

void session_limit_delay(struct task *t, const char *id)
{
    const uint64_t holder = session_nodes(id).holder;
    uint64_t delay_ms = DELAY_MAX_MS; /* release 0.6.0 does not set the attribute */
    struct callsign_node_info node;
    const char *delay;

    if (!is_in_delay(t, id) || !read_lease(t, holder, &node)) {
        return;
    }
    delay = attribute_of(&node, DELAY);
    (void)decimal_parse(delay, strlen(delay), &delay_ms);
    if (node.ttl_ms <= delay_ms) {
        return;
    }
    if (node.has_lease_left) {
        delay_ms = MIN(delay_ms, node.lease_left_ms);
    }
    (void)shorten_lease(t, holder, delay_ms, attribute_of(&node, HOST));
}

/* --- Lists -------------------------------------------------------------------- */

static bool on_name_of_holder(void *data, const struct callsign_entry *entry)
{
    struct session_search *search = data;
    const char *slash = strchr(entry->name, '/');

    if (slash == NULL || session_nodes(slash + 1).holder != search->holder) {
        return true;
    }
    (void)text_copy(search->id, sizeof(search->id), slash + 1, strlen(slash + 1));
    return false;
}

const char *session_of_holder(struct task *t, uint64_t node_id)
{
    struct callsign_list names = {
        .env_id = t->store->env_id, .prefix = PAIR_HIDDEN, .has_node = true, .node_id = node_id};
    struct session_search search = {.holder = node_id};
    struct callsign_answer answer;

    names.timeout_ms = store_enter(t);
    if (names.timeout_ms == 0) {
        return "";
    }
    (void)callsign_list(t->store->client, &names, on_name_of_holder, &search, &answer);
    (void)store_leave(t, &answer);
    return task_copy(t, search.id, strlen(search.id));
}

static bool on_session_name(void *data, const struct callsign_entry *entry,
                            const struct callsign_node_info *node)
{
    struct session_listing *listing = data;
    struct session_list *list = &listing->list;
    struct session s;

    if (read_description(entry, node, &s) && !s.internal) {
        list->items = task_grow(listing->task, list->items, list->count, sizeof(s));
        list->items[list->count++] = s;
    }
    return task_has_memory(listing->task, sizeof(s));
}

bool session_list(struct task *t, const char *prefix, struct session_list *ret_list)
{
    struct callsign_list names = {.env_id = t->store->env_id, .prefix = session_name(t, prefix)};
    struct session_listing listing = {.task = t};
    const struct records_query query = {.kind = RECORDS_NAMES, .keys = &names.prefix, .count = 1};
    struct records_list before;
    struct callsign_answer answer;

    /* A blocking read must also notice the changes between the pages of the list. */
    if (!records_read(t, &query, &before)) {
        return false;
    }
    names.timeout_ms = store_enter(t);
    if (names.timeout_ms == 0) {
        return false;
    }
    (void)callsign_locate_all(t->store->client, &names, on_session_name, &listing, &answer);
    if (!store_leave(t, &answer)) {
        return false;
    }
    *ret_list = listing.list;
    ret_list->revision = before.first_revision;
    return true;
}
