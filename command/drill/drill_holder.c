/*
 * Which lock a drill is about, and which instance holds it.
 *
 * If the program prints lines for the lock, they show the holder. Otherwise the registry shows its
 * node, and the proxy shows which instance renews the lease of that node.
 */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/clock.h"
#include "client/c/json_doc.h"
#include "client/c/text.h"
#include "command/drill/drill_internal.h"

enum {
    LOOKUP_MS = 1000,
    LOOKUPS_MAX = 16,     /* names in new lines that are looked up at a time */
    CANDIDATES_MAX = 256, /* names that are examined in the search for a lock */
    RESPONSE_MAX = 1 << 20,
    SEARCH_MS = 200,
    GRACE_MS = 5000,  /* for the first line of a holder, and for the ticket of a standby */
    SETTLE_MS = 1000, /* a holder without lines may give up or exit just after a fault */
    STEADY_STEPS = 4, /* beyond --repeat, so that a return to an older checkpoint shows */
};

enum drill_tickets { NO_LOCK, HELD, CONTESTED };

struct drill_search {
    struct drill *d;
    unsigned examined;
    enum drill_tickets best;
    char name[CALLSIGN_NAME_MAX + 1];
};

struct drill_wanted {
    unsigned instance;
    uint64_t token_min, since_ms, steps_min;
};

/* --- The registry ------------------------------------------------------------------- */

struct drill_name *drill_enter_name(struct drill *d, const char *name)
{
    struct drill_name *added = NULL;

    if (strlen(name) > CALLSIGN_NAME_MAX) {
        return NULL;
    }
    for (unsigned i = 0; i < d->names_count; i++) {
        if (strcmp(d->names[i]->name, name) == 0) {
            return d->names[i];
        }
    }
    if (d->names_count < DRILL_NAMES_MAX) {
        added = calloc(1, sizeof(*added));
    }
    if (added == NULL) {
        drill_note_gap(d, "some lines: they have too many different names");
        return NULL;
    }
    (void)text_copy(added->name, sizeof(added->name), name, strlen(name));
    added->judge.repeat = (int64_t)d->o.repeat;
    d->names[d->names_count++] = added;
    return added;
}

static enum callsign_result look_up(struct drill *d, struct drill_name *name,
                                    struct callsign_node_info *ret_node, uint64_t *ret_token)
{
    const struct callsign_get get = {
        .env_id = d->o.env_id, .name = name->name, .timeout_ms = LOOKUP_MS};
    struct callsign_answer answer;

    name->needs_lookup = false;
    if (callsign_locate(d->s->client, &get, ret_node, &answer) == CALLSIGN_DONE) {
        name->is_registered = true;
        *ret_token = answer.entry.revision;
    }
    return answer.result;
}

/* Returns the instance that has last renewed the lease of the node, or DRILL_ANY. */
static unsigned find_renewer(const struct drill *d, uint64_t node_id)
{
    struct proxy_renewal renewal;

    if (!proxy_find_renewal(d->s->proxy, node_id, &renewal)) {
        return DRILL_ANY;
    }
    if (renewal.group < SANDBOX_GROUP_INSTANCES) {
        return DRILL_ANY;
    }
    return renewal.group - SANDBOX_GROUP_INSTANCES;
}

static bool is_healthy(const struct drill *d, unsigned instance)
{
    const struct drill_instance *in = &d->instances[instance];

    if (!in->is_wanted || !in->warden.runs || in->is_frozen) {
        return false;
    }
    return drill_group(d, instance).fault == PROXY_HEALTHY;
}

static bool is_lock_entry(const struct drill *d, const struct callsign_entry *entry)
{
    if (d->lock == NULL || entry->env_id != d->o.env_id) {
        return false;
    }
    return strcmp(entry->name, d->lock->name) == 0;
}

/* A program may have its own way to detect a failed holder, and may remove the name of that. */
void drill_check_removals(struct drill *d, unsigned instance)
{
    const unsigned other = 1 - instance;
    struct callsign_entry removed;

    while (proxy_take_removal(d->s->proxy, SANDBOX_GROUP_INSTANCES + instance, &removed)) {
        const bool was_of_other = find_renewer(d, removed.node_id) == other;

        if (is_lock_entry(d, &removed) && was_of_other && is_healthy(d, other)) {
            drill_fail(d, JUDGE_REMOVAL, "%s removed the name while %s held it with token %" PRIu64,
                       judge_instance_name(instance), judge_instance_name(other), removed.revision);
        }
    }
}

static void observe_lock(struct drill *d)
{
    struct drill_entry now = {.instance = DRILL_ANY, .seen_ms = clock_now_ms()};
    struct callsign_node_info node;
    struct proxy_renewal renewal;
    const enum callsign_result result = look_up(d, d->lock, &node, &now.token);

    if (result != CALLSIGN_DONE && result != CALLSIGN_NOT_FOUND) {
        return;
    }
    if (now.token == d->entry.token) {
        now.instance = d->entry.instance;
        now.held_ms = d->entry.held_ms;
        now.renewed_ms = d->entry.renewed_ms;
    } else if (d->entry.instance != DRILL_ANY) {
        drill_note(d, d->entry.instance, "no longer holds");
    }
    if (result == CALLSIGN_DONE && proxy_find_renewal(d->s->proxy, node.node_id, &renewal) &&
        renewal.group >= SANDBOX_GROUP_INSTANCES) {
        if (now.instance == DRILL_ANY) {
            now.instance = renewal.group - SANDBOX_GROUP_INSTANCES;
            now.held_ms = clock_now_ms();
            drill_note(d, now.instance, "holds token %" PRIu64, now.token);
        }
        now.node_id = node.node_id;
        now.renewed_ms = renewal.at_ms;
        d->ttl_ms = MAX(d->ttl_ms, node.ttl_ms);
    }
    d->entry = now;
}

void drill_observe(struct drill *d)
{
    unsigned lookups = 0;

    for (unsigned i = 0; i < d->names_count && lookups < LOOKUPS_MAX; i++) {
        struct drill_name *name = d->names[d->next_lookup++ % d->names_count];
        struct callsign_node_info node;
        uint64_t token;

        if (!name->needs_lookup) {
            continue;
        }
        lookups++;
        if (look_up(d, name, &node, &token) == CALLSIGN_UNAVAILABLE) {
            name->needs_lookup = true;
            break;
        }
    }
    if (d->lock != NULL) {
        observe_lock(d);
    }
}

static bool on_bytes(void *data, const char *bytes, size_t n)
{
    if (bytes == NULL) {
        text_clear(data);
    } else {
        text_put(data, bytes, n);
    }
    return true;
}

static enum drill_tickets classify_tickets(const struct json_doc *doc)
{
    const unsigned list = json_doc_member(doc, 0, "locks");
    enum drill_tickets tickets = NO_LOCK;

    for (unsigned i = json_doc_first(doc, list); i != JSON_DOC_NONE;
         i = json_doc_after(doc, list, i)) {
        char state[sizeof("waiting")] = "";

        (void)json_doc_string(doc, i, "state", state, sizeof(state));
        if (strcmp(state, "waiting") == 0) {
            return CONTESTED;
        }
        if (strcmp(state, "held") == 0) {
            tickets = HELD;
        }
    }
    return tickets;
}

static enum drill_tickets read_tickets(const struct drill *d, const char *name)
{
    enum drill_tickets tickets = NO_LOCK;
    struct callsign_answer answer;
    struct json_doc doc = {.count = 0};
    struct text_buf path, body;

    text_init(&path, SANDBOX_TEXT_MAX);
    text_init(&body, RESPONSE_MAX);
    text_put_string(&path, "/api/locks?env_id=");
    text_put_u64(&path, d->o.env_id);
    text_put_string(&path, "&name=");
    text_put_percent(&path, name);
    (void)callsign_fetch(d->s->client, text_string(&path), on_bytes, &body, &answer);
    if (json_doc_read(&doc, text_string(&body), body.len)) {
        tickets = classify_tickets(&doc);
    }
    json_doc_fini(&doc);
    text_fini(&body);
    text_fini(&path);
    return tickets;
}

/* --- The lock ----------------------------------------------------------------------- */

/* The gateway's own names begin with a control character. */
static bool on_candidate(void *data, const struct callsign_entry *entry)
{
    struct drill_search *search = data;
    enum drill_tickets tickets;

    if (!text_is_line(entry->name)) {
        return true;
    }
    tickets = read_tickets(search->d, entry->name);
    if (tickets > search->best) {
        search->best = tickets;
        memcpy(search->name, entry->name, sizeof(search->name));
    }
    search->examined++;
    return search->best != CONTESTED && search->examined < CANDIDATES_MAX;
}

static struct drill_search search_registry(struct drill *d)
{
    const struct callsign_list list = {.env_id = d->o.env_id, .timeout_ms = LOOKUP_MS};
    struct drill_search search = {.d = d};
    struct callsign_answer answer;

    (void)callsign_list(d->s->client, &list, on_candidate, &search, &answer);
    return search;
}

/* Whether the lock was taken that --lock or the first line names. */
static bool has_named_lock(struct drill *d, const void *data)
{
    (void)data;
    for (unsigned i = 0; i < d->names_count && d->lock == NULL; i++) {
        if (d->names[i]->is_registered && d->names[i]->judge.count > 0) {
            d->lock = d->names[i];
        }
    }
    return d->lock != NULL && d->lock->is_registered;
}

static bool has_any_lock(struct drill *d, const void *data)
{
    if (drill_until(d, has_named_lock, data, SEARCH_MS)) {
        return true;
    }
    return d->lock == NULL && search_registry(d).best != NO_LOCK;
}

static bool has_worked(struct drill *d, const void *data)
{
    return has_named_lock(d, data) && judge_newest(&d->lock->judge) != NULL;
}

bool drill_find_lock(struct drill *d)
{
    struct drill_search search;

    if (!drill_expect(d, has_any_lock, NULL)) {
        return false;
    }
    (void)drill_until(d, has_worked, NULL, MAX(d->o.timeout_ms, (uint32_t)GRACE_MS));
    if (d->lock != NULL) {
        return true;
    }
    search = search_registry(d);
    if (search.best == NO_LOCK) {
        drill_give_up(d, "a lock was taken, but not kept; the drill needs a holder that stays");
        return false;
    }
    d->is_lock_guessed = search.best != CONTESTED;
    d->lock = drill_enter_name(d, search.name);
    if (d->lock == NULL) {
        drill_give_up(d, "the output has too many names; give that of the lock with --lock");
    }
    return d->lock != NULL;
}

/* --- The holder --------------------------------------------------------------------- */

/* Whether a wanted holder has worked or renewed its lease since then. If so, sets d->holder. */
static bool has_holder(struct drill *d, const void *data)
{
    const struct drill_wanted *wanted = data;
    const struct judge_term *term = judge_newest(&d->lock->judge);
    struct drill_holder holder = {d->entry.instance, d->entry.token};
    uint64_t alive_ms = d->entry.renewed_ms;

    if (term != NULL) {
        if (term->steps < wanted->steps_min) {
            return false;
        }
        holder = (struct drill_holder){term->first.instance, term->first.token};
        alive_ms = term->last_work.at_ms;
    } else if (d->entry.instance == DRILL_ANY) {
        return false;
    }
    if (alive_ms <= MAX(wanted->since_ms, d->instances[holder.instance].started_ms)) {
        return false;
    }
    if (wanted->instance != DRILL_ANY && holder.instance != wanted->instance) {
        return false;
    }
    if (holder.token < wanted->token_min || !d->instances[holder.instance].warden.runs) {
        return false;
    }
    d->holder = holder;
    return true;
}

bool drill_has_worked(struct drill *d, unsigned instance, uint64_t since_ms)
{
    const struct drill_wanted wanted = {.instance = instance, .since_ms = since_ms};

    return has_holder(d, &wanted);
}

static bool has_other_work(const struct drill *d)
{
    for (unsigned i = 0; i < d->names_count; i++) {
        const struct drill_name *name = d->names[i];
        const struct judge_term *term = judge_newest(&name->judge);

        if (name == d->lock || !name->is_registered || term == NULL) {
            continue;
        }
        if (term->last_work.at_ms > d->expected_ms + drill_within_ms(d) / 2) {
            return true;
        }
    }
    return false;
}

/* Whether the drill may have chosen a lock that belongs to one instance, or only to the start. */
static bool is_lock_in_doubt(const struct drill *d)
{
    if (d->o.lock != NULL) {
        return false;
    }
    return has_other_work(d) || (d->is_lock_guessed && judge_newest(&d->lock->judge) == NULL);
}

static void report_stall(struct drill *d, unsigned instance)
{
    const double within_s = (double)drill_within_ms(d) / 1000;

    if (is_lock_in_doubt(d)) {
        drill_give_up(d,
                      "%s did not recover, but it may not be the lock for which the instances "
                      "compete; name that with --lock",
                      d->lock->name);
    } else if (instance != DRILL_ANY) {
        drill_fail(d, JUDGE_STALL, "%s did not take over within %g s",
                   judge_instance_name(instance), within_s);
    } else {
        drill_fail(d, JUDGE_STALL, "the work did not resume within %g s", within_s);
    }
}

/* The first step after a fault may be the last one of a holder that has lost its lock. Returns
 * false if no further step follows. */
static bool await_steps(struct drill *d, struct drill_wanted *wanted)
{
    wanted->since_ms = d->round_ms;
    wanted->steps_min = d->o.repeat + STEADY_STEPS;
    if (drill_expect(d, has_holder, wanted)) {
        return true;
    }
    /* Slow or short terms are no stall. */
    wanted->since_ms += drill_within_ms(d) / 2;
    wanted->steps_min = 0;
    if (!has_holder(d, wanted)) {
        return drill_expect(d, has_holder, wanted);
    }
    if (judge_newest(&d->lock->judge)->first.at_ms > wanted->since_ms) {
        drill_give_up(d, "the token keeps changing; the drill needs a holder that stays");
    }
    return true;
}

void drill_await_holder(struct drill *d, unsigned instance, uint64_t token_min)
{
    struct drill_wanted wanted = {.instance = instance, .token_min = token_min};
    bool works;

    drill_pass_time(d, 1); /* lines that were printed earlier must not count */
    wanted.since_ms = d->round_ms;
    works = drill_expect(d, has_holder, &wanted);
    if (works && judge_newest(&d->lock->judge) != NULL) {
        works = await_steps(d, &wanted);
    } else if (works) {
        drill_pass_time(d, SETTLE_MS);
        works = drill_expect(d, has_holder, &wanted);
    }
    if (works && instance != DRILL_ANY) {
        d->is_lock_guessed = false;
    }
    if (!works && d->verdict == DRILL_RUNNING) {
        report_stall(d, instance);
    }
}

static bool has_newer_grant(struct drill *d, const void *old_token)
{
    return d->entry.token > *(const uint64_t *)old_token;
}

void drill_await_grant(struct drill *d, uint64_t old_token)
{
    const bool is_granted = drill_expect(d, has_newer_grant, &old_token);

    if (!is_granted && d->verdict == DRILL_RUNNING) {
        report_stall(d, DRILL_ANY);
    }
}

static bool has_waiter(struct drill *d, const void *data)
{
    (void)data;
    if (read_tickets(d, d->lock->name) == CONTESTED) {
        return true;
    }
    drill_pass_time(d, SEARCH_MS);
    return false;
}

void drill_await_standby(struct drill *d)
{
    if (drill_until(d, has_waiter, NULL, d->has_no_queue ? SETTLE_MS : GRACE_MS)) {
        d->has_no_queue = false;
        d->is_lock_guessed = false;
    } else {
        d->has_no_queue = true;
    }
}
