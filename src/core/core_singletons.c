#include "core/core_singletons.h"

#include <string.h>
#include <sys/param.h>

#include "base/check.h"
#include "base/mem.h"
#include "core/appraisal.h"
#include "core/gap.h"
#include "raft_fsm/registry/registry_nesting.h"
#include "raft_fsm/registry/registry_singletons.h"
#include "raft_fsm/registry/registry_steering.h"
#include "service.h"

enum {
    EXAMINED_MAX = 5000, /* records and tickets after which a page ends */
    LISTED_HOLDERS = 2,  /* the present holder, and the last one that has ended */
    /* PAIR_HIDDEN and PAIR_NOTE of consul/store/pair.h. */
    GATEWAY_HIDDEN = 0x1e,
    GATEWAY_NOTE = 0x1f,
};

/* A page, and the free space at its end. */
struct singleton_copy {
    struct service_singletons *page;
    size_t used;
    size_t size;
};

/* A name in the list. A pause or a held lock can outlast its record. */
struct singleton_source {
    struct singleton_head head;
    const struct singleton *record;
    const struct singleton_pause *pause;
};

struct singleton_paging {
    const struct registry *registry;
    const struct service_list *list;
    const uint64_t *envs;
    unsigned envs_count; /* 0: all */
    struct singleton_copy copy;
    unsigned examined;
    struct singleton_head last; /* the last name that was examined */
    bool seeks;                 /* the walk continues at `from` */
    struct entry from;
};

/* The waiters for one name. Their strings are borrowed from the registry. */
struct standby_search {
    struct singleton_paging *paging;
    unsigned count;
    unsigned drained; /* those that the first walk leaves to the second one */
    bool has_host;    /* one of them is on the host that the list selects */
    struct service_standby first[SERVICE_STANDBYS_MAX];
    struct appraisal_facts facts;
    struct singleton_holder holder; /* as far as its ticket shows; the token is 0 without one */
    bool has_chosen;
    struct service_standby chosen;
};

/* --- Copying ----------------------------------------------------------------------- */

static struct singleton_copy begin_copy(unsigned limit)
{
    struct singleton_copy c = {.size = service_singletons_bytes(limit)};

    c.page = mem_alloc(c.size);
    memset(c.page, 0, sizeof *c.page);
    c.used = sizeof *c.page + limit * sizeof c.page->at[0];
    return c;
}

static void *copy_bytes(struct singleton_copy *c, const void *bytes, size_t len)
{
    char *to = (char *)c->page + c->used;

    c->used += roundup(len, sizeof(uint64_t));
    CHECK(c->used <= c->size);
    if (len > 0) {
        memcpy(to, bytes, len);
    }
    return to;
}

static void move_text(struct singleton_copy *c, struct singleton_text *text)
{
    text->at = copy_bytes(c, text->at, text->len);
}

/* `s` may be NULL if the head counts no holder. */
static struct service_singleton *copy_record(struct singleton_copy *c,
                                             const struct singleton_head *head,
                                             const struct singleton *s, unsigned holders_max)
{
    const unsigned count = MIN(head->count, holders_max);
    struct service_singleton *to = &c->page->at[c->page->count++];
    struct singleton_holder holders[SINGLETON_HOLDERS_MAX];
    struct service_gap gaps[SINGLETON_HOLDERS_MAX];
    struct service_appraisal appraisals[SINGLETON_HOLDERS_MAX];

    for (unsigned i = 0; i < count; i++) {
        const unsigned index = head->count - count + i;

        holders[i] = registry_singletons_holder(s, index);
        gaps[i] = gap_before(s, index);
        appraisals[i].work = appraisal_work(s, index);
        appraisals[i].is_bad = appraisal_is_bad(s, index);
        move_text(c, &holders[i].host);
        move_text(c, &holders[i].pid);
        move_text(c, &holders[i].by);
        move_text(c, &holders[i].report.reason);
        move_text(c, &holders[i].pause_reason);
    }
    *to = (struct service_singleton){.head = *head, .holders_count = count};
    to->head.name = copy_bytes(c, head->name, head->name_len);
    to->holders = copy_bytes(c, holders, count * sizeof holders[0]);
    to->gaps = copy_bytes(c, gaps, count * sizeof gaps[0]);
    to->appraisals = copy_bytes(c, appraisals, count * sizeof appraisals[0]);
    return to;
}

static void copy_unrecorded(struct singleton_copy *c, struct singleton_holder holder,
                            struct service_singleton *to)
{
    const struct service_gap gap = {.is_known = false};
    const struct service_appraisal appraisal = {.work = SERVICE_WORK_UNKNOWN};

    move_text(c, &holder.host);
    move_text(c, &holder.pid);
    to->holders = copy_bytes(c, &holder, sizeof holder);
    to->gaps = copy_bytes(c, &gap, sizeof gap);
    to->appraisals = copy_bytes(c, &appraisal, sizeof appraisal);
    to->holders_count = 1;
    to->is_unrecorded = true;
}

static void copy_standbys(struct singleton_copy *c, struct standby_search *found,
                          struct service_singleton *to)
{
    const unsigned count = MIN(found->count, (unsigned)SERVICE_STANDBYS_MAX);

    for (unsigned i = 0; i < count; i++) {
        move_text(c, &found->first[i].host);
        move_text(c, &found->first[i].pid);
    }
    to->standbys = copy_bytes(c, found->first, count * sizeof found->first[0]);
    to->standbys_count = found->count;
    to->drained_count = found->drained;
    if (found->has_chosen) {
        move_text(c, &found->chosen.host);
        to->chosen = copy_bytes(c, &found->chosen, sizeof found->chosen);
    }
}

static void copy_pause(struct singleton_copy *c, const struct singleton_pause *p,
                       struct service_singleton *to)
{
    struct singleton_operation op = {
        .action = SINGLETON_PAUSE, .time_ms = p->time_ms, .by = p->by, .text = p->reason};

    move_text(c, &op.by);
    move_text(c, &op.text);
    to->pause = copy_bytes(c, &op, sizeof op);
}

static void copy_operations(struct singleton_copy *c, const struct singleton *s,
                            struct service_singleton *to)
{
    struct singleton_operations ops = registry_singletons_operations(s);

    for (unsigned i = 0; i < ops.count; i++) {
        move_text(c, &ops.at[i].by);
        move_text(c, &ops.at[i].text);
    }
    to->operations = copy_bytes(c, &ops, sizeof ops);
}

struct service_singletons *core_singletons_find(const struct registry *registry,
                                                const struct entry *name)
{
    const struct singleton *s = registry_singletons_find(registry, name);
    struct service_singleton *to;
    struct singleton_copy c;

    if (s == NULL) {
        return NULL;
    }
    c = begin_copy(1);
    to = copy_record(&c, registry_singletons_head(s), s, SINGLETON_HOLDERS_MAX);
    copy_operations(&c, s, to);
    return c.page;
}

/* --- Selecting --------------------------------------------------------------------- */

static bool selects_host(const struct service_list *list, struct singleton_text host)
{
    if (list->host_len == 0) {
        return true;
    }
    return host.len == list->host_len && memcmp(host.at, list->host, host.len) == 0;
}

static struct singleton_place find_place(const struct registry *registry, uint64_t node_id)
{
    struct node_info node;

    if (!registry_nodes_find(registry, node_id, &node)) {
        return (struct singleton_place){.is_declared = false};
    }
    return registry_singletons_place(&node);
}

static void note_blocker(struct standby_search *found, const struct lock_info *i)
{
    appraisal_note_ticket(&found->facts, i);
    if (i->state != LOCK_STATE_REGISTERED) {
        found->holder = (struct singleton_holder){.node_id = i->entry.owner.node_id,
                                                  .process_id = i->entry.owner.process_id,
                                                  .token = i->entry.owner.revision};
    }
}

static void add_standby(struct standby_search *found, const struct lock_info *i)
{
    const bool is_chosen = i->is_chosen && !i->is_drained;
    const uint64_t node_id = i->entry.owner.node_id;
    const unsigned slot = MIN(found->count, SERVICE_STANDBYS_MAX - 1U);
    bool is_listed = found->count < SERVICE_STANDBYS_MAX;
    struct singleton_place place;

    found->count++;
    if (!is_listed && !is_chosen && found->has_host) {
        return;
    }
    place = find_place(found->paging->registry, node_id);
    if (!found->has_host && selects_host(found->paging->list, place.host)) {
        found->has_host = true;
        is_listed = true; /* in a long queue, it takes the last slot */
    }
    if (is_chosen) {
        found->has_chosen = true;
        found->chosen = (struct service_standby){.node_id = node_id, .host = place.host};
    }
    if (is_listed) {
        found->first[slot] = (struct service_standby){.node_id = node_id,
                                                      .host = place.host,
                                                      .pid = place.pid,
                                                      .is_away = i->is_away,
                                                      .is_drained = i->is_drained};
    }
}

static bool note_standby(void *data, const struct lock_info *i)
{
    struct standby_search *found = data;

    found->paging->examined++;
    if (i->state != LOCK_STATE_WAITING) {
        note_blocker(found, i);
    } else if (i->is_drained) {
        found->drained++;
    } else {
        add_standby(found, i);
    }
    return true;
}

static bool note_drained_standby(void *data, const struct lock_info *i)
{
    if (i->is_drained) {
        add_standby(data, i);
    }
    return true;
}

static bool needs_attention(const struct singleton_source *s)
{
    for (unsigned i = s->head.count; i > 0; i--) {
        const struct singleton_holder holder = registry_singletons_holder(s->record, i - 1);
        const bool is_free = i == s->head.count && holder.end_ms != 0 && s->pause == NULL;

        if (is_free && holder.work.kind == SINGLETON_SERVICE) {
            return true;
        }
        if (holder.end_ms != 0 || holder.work.finished_ms != 0) {
            return appraisal_is_bad(s->record, i - 1);
        }
    }
    return false;
}

static bool note_ticket_state(void *data, const struct lock_info *i)
{
    appraisal_note_ticket(data, i);
    return true;
}

static bool is_changing(const struct registry *registry, const struct singleton_source *s)
{
    const struct entry name = {
        .env_id = s->head.env_id, .name = s->head.name, .name_len = s->head.name_len};
    struct appraisal_facts facts = {.record = s->record};
    enum service_condition condition = appraisal_condition(&facts);

    /* A holder that is not in the record shows only in its ticket. */
    if (condition == SERVICE_CONDITION_FREE || condition == SERVICE_CONDITION_DOWN) {
        registry_locks_walk_name(registry, &name, note_ticket_state, &facts);
        condition = appraisal_condition(&facts);
    }
    return condition == SERVICE_CONDITION_STARTING || condition == SERVICE_CONDITION_STOPPING;
}

static bool selects_condition(const struct singleton_paging *g, const struct singleton_source *s)
{
    if (g->list->attention && needs_attention(s)) {
        return true;
    }
    if (g->list->changing) {
        return is_changing(g->registry, s);
    }
    return !g->list->attention;
}

/* Returns 0 if there is no present holder, or its lease is gone. */
static uint32_t find_holder_ttl(const struct registry *registry, const struct service_singleton *s)
{
    const struct singleton_holder *last;
    struct node_info node;

    if (s->holders_count == 0) {
        return 0;
    }
    last = &s->holders[s->holders_count - 1];
    if (last->end_ms != 0 || !registry_nodes_find(registry, last->node_id, &node)) {
        return 0;
    }
    return node.ttl_ms;
}

/* Copies the record if the list selects it. Returns false if the page has no space for that. */
static bool offer_record(struct singleton_paging *g, const struct singleton_source *s)
{
    const struct singleton_head *head = &s->head;
    const struct entry name = {
        .env_id = head->env_id, .name = head->name, .name_len = head->name_len};
    struct standby_search found = {.paging = g,
                                   .facts = {.record = s->record, .is_paused = s->pause != NULL}};
    struct singleton_text host = {.len = 0};
    struct singleton_copy *c = &g->copy;
    struct service_singleton *to;
    struct owner owner;
    bool is_unrecorded;

    if (!selects_condition(g, s)) {
        return true;
    }
    if (head->count > 0) {
        host = registry_singletons_holder(s->record, head->count - 1).host;
    }
    registry_locks_walk_name(g->registry, &name, note_standby, &found);
    if (found.drained > 0) {
        registry_locks_walk_name(g->registry, &name, note_drained_standby, &found);
    }
    is_unrecorded = s->record == NULL && found.holder.token != 0;
    if (is_unrecorded) {
        const struct singleton_place place = find_place(g->registry, found.holder.node_id);

        found.holder.host = place.host;
        found.holder.pid = place.pid;
        host = place.host;
    }
    if (!found.has_host && !selects_host(g->list, host)) {
        return true;
    }
    if (c->page->count == g->list->limit || c->size - c->used < SERVICE_SINGLETON_BYTES_MAX) {
        return false;
    }
    to = copy_record(c, head, s->record, LISTED_HOLDERS);
    if (is_unrecorded) {
        copy_unrecorded(c, found.holder, to);
    }
    to->ttl_ms = find_holder_ttl(g->registry, to);
    to->is_nested = registry_nesting_has_holder(g->registry, &name);
    found.facts.has_entry =
        registry_find(g->registry, name.env_id, name.name, name.name_len, &owner);
    to->condition = appraisal_condition(&found.facts);
    if (s->pause != NULL) {
        copy_pause(c, s->pause, to);
    }
    copy_standbys(c, &found, to);
    return true;
}

/* --- Walking ----------------------------------------------------------------------- */

/* Finds the lowest environment of the request that is not below `from`. */
static bool find_environment(const struct singleton_paging *g, uint64_t from, uint64_t *ret_env_id)
{
    bool is_found = false;

    if (g->envs_count == 0) {
        *ret_env_id = from;
        return true;
    }
    for (unsigned i = 0; i < g->envs_count; i++) {
        if (g->envs[i] >= from && (!is_found || g->envs[i] < *ret_env_id)) {
            *ret_env_id = g->envs[i];
            is_found = true;
        }
    }
    return is_found;
}

static void seek_prefix(struct singleton_paging *g, uint64_t env_id)
{
    g->seeks = true;
    g->from = (struct entry){.env_id = env_id, .name = "", .name_len = g->list->prefix_len};
    if (g->list->prefix_len > 0) {
        g->from.name = g->list->prefix;
    }
}

/* Whether the name is before (< 0), among (0) or after (> 0) those that the list selects. */
static int compare_with_prefix(const struct service_list *list, const struct singleton_head *head)
{
    int order;

    if (list->prefix_len == 0) {
        return 0;
    }
    order = memcmp(head->name, list->prefix, MIN(head->name_len, list->prefix_len));
    if (order != 0) {
        return order;
    }
    if (head->name_len < list->prefix_len) {
        return -1;
    }
    return list->is_exact && head->name_len > list->prefix_len;
}

static bool is_at_cursor(const struct service_list *list, const struct singleton_head *head)
{
    return head->env_id == list->after_env_id && head->name_len == list->after_len &&
           memcmp(head->name, list->after, list->after_len) == 0;
}

static void end_early(struct singleton_paging *g)
{
    struct service_singletons *page = g->copy.page;

    CHECK(g->last.name != NULL);
    page->more = true;
    page->last_env_id = g->last.env_id;
    page->last_len = g->last.name_len;
    memcpy(page->last, g->last.name, page->last_len);
}

/* Returns false if the walk must stop. */
static bool visit_source(struct singleton_paging *g, const struct singleton_source *s)
{
    const struct singleton_head *head = &s->head;
    const int order = compare_with_prefix(g->list, head);
    uint64_t env_id = 0;

    if (!find_environment(g, head->env_id, &env_id)) {
        return false;
    }
    if (env_id != head->env_id) {
        seek_prefix(g, env_id);
        return false;
    }
    if (is_at_cursor(g->list, head)) {
        return true;
    }
    if (g->examined >= EXAMINED_MAX || (order == 0 && !offer_record(g, s))) {
        end_early(g);
        return false;
    }
    g->examined++;
    g->last = *head;
    if (order < 0) {
        seek_prefix(g, env_id);
    } else if (order > 0 && env_id < UINT64_MAX) {
        seek_prefix(g, env_id + 1);
    }
    return order == 0;
}

static void walk_sources(struct singleton_paging *g)
{
    struct entry name = g->from;
    bool is_visited = false;

    g->seeks = false;
    while (registry_singletons_seek(g->registry, &name, is_visited, g->list->paused, &name)) {
        struct singleton_source source = {
            .head = {.env_id = name.env_id, .name = name.name, .name_len = name.name_len},
            .record = registry_singletons_find(g->registry, &name),
            .pause = registry_steering_find_pause(g->registry, &name)};

        if (source.record != NULL) {
            source.head = *registry_singletons_head(source.record);
        }
        if (!visit_source(g, &source)) {
            return;
        }
        is_visited = true;
    }
}

struct service_singletons *core_singletons_page(const struct registry *registry,
                                                const struct service_request *r)
{
    const struct service_list *list = &r->list;
    struct singleton_paging g = {
        .registry = registry, .list = list, .envs = &r->command.env_id, .envs_count = 1};

    if (list->all_envs) {
        g.envs = r->tenant.envs;
        g.envs_count = r->tenant.envs_count;
    }
    g.copy = begin_copy(list->limit);
    seek_prefix(&g, list->after_env_id);
    if (list->after_len > 0) {
        g.from.name = list->after;
        g.from.name_len = list->after_len;
    }
    while (g.seeks) {
        walk_sources(&g);
    }
    return g.copy.page;
}

/* --- Keys of the gateway ----------------------------------------------------------- */

bool core_singletons_steers_gateway(const struct registry *registry, const struct command *k)
{
    const struct entry name = {.env_id = k->env_id, .name = k->name, .name_len = k->name_len};
    char key[COMMAND_NAME_MAX + 1];
    struct value note;

    if (k->op != COMMAND_LOCKS_STEER || k->steering.action == SINGLETON_RESUME) {
        return false;
    }
    if (registry_singletons_find(registry, &name) != NULL) {
        return false;
    }
    if (k->name[0] == GATEWAY_HIDDEN) {
        return true;
    }
    memcpy(key, k->name, k->name_len);
    key[k->name_len] = GATEWAY_NOTE;
    return registry_find_value(registry, k->env_id, key, k->name_len + 1, &note);
}
