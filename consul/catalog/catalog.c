#include "consul/catalog/catalog.h"

#include <stdlib.h>
#include <string.h>

#include "consul/catalog/catalog_cache.h"
#include "consul/store/store.h"

enum { MEMBER_ALIVE = 1, MEMBER_FAILED = 4 };

/* The checks that a response shows, as a set. */
enum { OF_NODE = 1, OF_SERVICE = 2 };

struct catalog_tag {
    const char *service;
    const char *tag; /* NULL stands for the service itself, and is sorted first */
};

static bool has_tag(const struct service_spec *s, const char *tag)
{
    for (size_t i = 0; i < s->tags_count; i++) {
        if (strcasecmp(s->tags[i], tag) == 0) {
            return true;
        }
    }
    return false;
}

static bool is_selected(struct task *t, const struct catalog_entry *e)
{
    const bool only_passing = service_spec_switch(t, "passing");

    for (size_t i = 0; i < t->parameters_count; i++) {
        const struct task_parameter *p = &t->parameters[i];

        if (strcasecmp(p->name, "tag") == 0 && !has_tag(&e->service, p->value)) {
            return false;
        }
    }
    for (size_t i = 0; only_passing && i < e->checks_count; i++) {
        if (strcmp(e->checks[i].summary.status, "passing") != 0) {
            return false;
        }
    }
    /* With a "/" in the request, the prefix also matches instances of another service. */
    return strcasecmp(e->service.name, t->rest) == 0;
}

static void put_node_members(struct task *t, const struct catalog_entry *e)
{
    task_put_string(t, "\"ID\":\"\",\"Node\":", e->node);
    task_put_string(t, ",\"Address\":", e->address);
    task_put_string(t, ",\"Datacenter\":", t->store->datacenter);
    task_put_string(t, ",\"TaggedAddresses\":{\"lan\":", e->address);
    task_put_string(t, ",\"wan\":", e->address);
    text_put_string(&t->out, "}");
}

static void put_node(struct task *t, const char *before, const struct catalog_entry *e)
{
    text_put_string(&t->out, before);
    text_put_string(&t->out, "{");
    put_node_members(t, e);
    text_put_string(&t->out, ",\"Meta\":{}}");
}

static void put_check(struct task *t, const struct catalog_entry *e, const struct catalog_check *c,
                      const char *state)
{
    if (strcmp(state, "any") == 0 || strcasecmp(state, c->summary.status) == 0) {
        task_put_comma(t);
        checkup_put(t, &c->summary, e->node, c->is_of_node ? NULL : &e->service);
    }
}

/* `state` is a status, or "any". */
static void put_checks(struct task *t, const struct catalog_entry *e, unsigned kinds,
                       const char *state)
{
    struct catalog_check serf = {
        .summary = {.id = "serfHealth",
                    .name = "Serf Health Status",
                    .notes = "",
                    .type = "",
                    .status = "passing",
                    .output = "Agent alive and reachable"},
        .is_of_node = true,
    };

    if (!e->is_alive) {
        serf.summary.status = "critical";
        serf.summary.output = "Agent not live or unreachable";
    }
    if ((kinds & OF_NODE) != 0) {
        put_check(t, e, &serf, state);
    }
    for (size_t i = 0; i < e->checks_count; i++) {
        const unsigned kind = e->checks[i].is_of_node ? OF_NODE : OF_SERVICE;

        if ((kinds & kind) != 0) {
            put_check(t, e, &e->checks[i], state);
        }
    }
}

/* --- One service --------------------------------------------------------------- */

static void put_instances(struct task *t, struct catalog_entries all)
{
    text_put_string(&t->out, "[");
    for (const struct catalog_entry *e = all.items; e < all.items + all.count; e++) {
        if (is_selected(t, e)) {
            task_put_comma(t);
            text_put_string(&t->out, "{");
            put_node_members(t, e);
            task_put_string(t, ",\"NodeMeta\":{},\"ServiceName\":", e->service.name);
            service_spec_put_members(t, "Service", &e->service);
            text_put_string(&t->out, "}");
        }
    }
    text_put_string(&t->out, "]");
}

static void put_health(struct task *t, struct catalog_entries all)
{
    text_put_string(&t->out, "[");
    for (const struct catalog_entry *e = all.items; e < all.items + all.count; e++) {
        if (is_selected(t, e)) {
            task_put_comma(t);
            put_node(t, "{\"Node\":", e);
            text_put_string(&t->out, ",\"Service\":");
            service_spec_put(t, &e->service);
            text_put_string(&t->out, ",\"Checks\":[");
            put_checks(t, e, OF_NODE | OF_SERVICE, "any");
            text_put_string(&t->out, "]}");
        }
    }
    text_put_string(&t->out, "]");
}

static void put_service_checks(struct task *t, struct catalog_entries all)
{
    text_put_string(&t->out, "[");
    for (const struct catalog_entry *e = all.items; e < all.items + all.count; e++) {
        if (is_selected(t, e)) {
            put_checks(t, e, OF_SERVICE, "any");
        }
    }
    text_put_string(&t->out, "]");
}

/* --- The list of services ------------------------------------------------------ */

static int compare_tags(const void *left, const void *right)
{
    const struct catalog_tag *a = left, *b = right;
    int order = strcmp(a->service, b->service);

    if (order != 0) {
        return order;
    }
    if (a->tag == NULL || b->tag == NULL) {
        return (a->tag != NULL) - (b->tag != NULL);
    }
    return strcmp(a->tag, b->tag);
}

static void put_distinct_tags(struct task *t, struct catalog_tag *tags, size_t count)
{
    if (count == 0) {
        text_put_string(&t->out, "{}");
        return;
    }
    qsort(tags, count, sizeof *tags, compare_tags);
    for (size_t i = 0; i < count; i++) {
        if (i > 0 && compare_tags(&tags[i - 1], &tags[i]) == 0) {
            continue;
        }
        if (tags[i].tag == NULL) {
            task_put_string(t, i == 0 ? "{" : "],", tags[i].service);
            text_put_string(&t->out, ":[");
        } else {
            task_put_comma(t);
            text_put_json(&t->out, tags[i].tag);
        }
    }
    text_put_string(&t->out, "]}");
}

static void put_services(struct task *t, struct catalog_entries all)
{
    struct catalog_tag *tags = NULL;
    size_t count = 0;

    for (const struct catalog_entry *e = all.items; e < all.items + all.count; e++) {
        tags = task_grow(t, tags, count, sizeof *tags);
        tags[count++] = (struct catalog_tag){e->service.name, NULL};
        for (size_t k = 0; k < e->service.tags_count; k++) {
            tags = task_grow(t, tags, count, sizeof *tags);
            tags[count++] = (struct catalog_tag){e->service.name, e->service.tags[k]};
        }
    }
    put_distinct_tags(t, tags, count);
}

/* --- Nodes --------------------------------------------------------------------- */

/* Takes the entries of the next node from `rest`. The first of them stands for the node, whose own
 * entry may be missing. Dead entries of a live node are left out, because they would look healthy
 * next to its serfHealth. */
static struct catalog_entries take_node(struct task *t, struct catalog_entries *rest)
{
    struct catalog_entries node = {.count = 0};
    bool is_alive = false;
    size_t count = 0;

    while (count < rest->count && strcasecmp(rest->items[count].node, rest->items[0].node) == 0) {
        is_alive |= rest->items[count].is_alive;
        count++;
    }
    node.items = task_alloc(t, count * sizeof *node.items);
    for (size_t i = 0; i < count; i++) {
        if (rest->items[i].is_alive == is_alive) {
            node.items[node.count++] = rest->items[i];
        }
    }
    rest->items += count;
    rest->count -= count;
    return node;
}

/* The result is empty if the node is unknown. */
static struct catalog_entries requested_node(struct task *t, struct catalog_entries all)
{
    while (all.count > 0 && strcasecmp(all.items[0].node, t->rest) != 0) {
        all.items++;
        all.count--;
    }
    return take_node(t, &all);
}

static void put_nodes(struct task *t, struct catalog_entries all)
{
    text_put_string(&t->out, "[");
    while (all.count > 0) {
        task_put_comma(t);
        put_node(t, "", take_node(t, &all).items);
    }
    text_put_string(&t->out, "]");
}

void catalog_put_member(struct task *t, const char *name, const char *address, bool is_alive)
{
    task_put_string(t, "{\"Name\":", name);
    task_put_string(t, ",\"Addr\":", address);
    task_put_number(t, ",\"Status\":", is_alive ? MEMBER_ALIVE : MEMBER_FAILED);
    task_put_string(t,
                    ",\"Tags\":{\"role\":\"node\",\"segment\":\"\",\"dc\":", t->store->datacenter);
    text_put_string(&t->out,
                    "},\"Port\":8301,\"ProtocolMin\":1,\"ProtocolMax\":5,"
                    "\"ProtocolCur\":2,\"DelegateMin\":2,\"DelegateMax\":5,\"DelegateCur\":4}");
}

static void put_members(struct task *t, struct catalog_entries all)
{
    text_put_string(&t->out, "[");
    while (all.count > 0) {
        const struct catalog_entry *e = take_node(t, &all).items;

        task_put_comma(t);
        catalog_put_member(t, e->node, e->address, e->is_alive);
    }
    text_put_string(&t->out, "]");
}

/* catalog/node has the services as an object, and catalog/node-services as an array. */
static void put_node_with_services(struct task *t, struct catalog_entries all)
{
    const bool is_object = pair_is_below(t->path, "/v1/catalog/node/");
    const struct catalog_entries node = requested_node(t, all);

    if (node.count == 0) {
        text_put_string(&t->out, is_object ? "null" : "{\"Node\":null,\"Services\":null}");
        return;
    }
    put_node(t, "{\"Node\":", node.items);
    text_put_string(&t->out, is_object ? ",\"Services\":{" : ",\"Services\":[");
    for (const struct catalog_entry *e = node.items; e < node.items + node.count; e++) {
        if (e->is_node) {
            continue;
        }
        task_put_comma(t);
        if (is_object) {
            text_put_json(&t->out, e->service.id);
            text_put_string(&t->out, ":");
        }
        service_spec_put(t, &e->service);
    }
    text_put_string(&t->out, is_object ? "}}" : "]}");
}

static void put_checks_by_node(struct task *t, struct catalog_entries all, const char *state)
{
    text_put_string(&t->out, "[");
    while (all.count > 0) {
        const struct catalog_entries node = take_node(t, &all);

        put_checks(t, node.items, OF_NODE, state);
        for (size_t i = 0; i < node.count; i++) {
            put_checks(t, &node.items[i], OF_SERVICE, state);
        }
    }
    text_put_string(&t->out, "]");
}

static void put_node_checks(struct task *t, struct catalog_entries all)
{
    put_checks_by_node(t, requested_node(t, all), "any");
}

static void put_state_checks(struct task *t, struct catalog_entries all)
{
    put_checks_by_node(t, all, t->rest);
}

/* --- Routes -------------------------------------------------------------------- */

static void read_service(const struct catalog *c, struct task *t, struct catalog_query query)
{
    query.ignores_dead = service_spec_switch(t, "passing");
    task_require_rest(t, "service name");
    service_spec_check_name(t, "The service name", t->rest);
    if (!t->failed) {
        query.prefix = catalog_entry_prefix(t, t->rest);
        catalog_cache_read(c->cache, t, query);
    }
}

static void read_nodes(const struct catalog *c, struct task *t, struct catalog_query query)
{
    if (!t->failed) {
        c->announce_node(c->data);
        query.prefix = CATALOG_ROOT;
        catalog_cache_read(c->cache, t, query);
    }
}

static void on_catalog_datacenters(struct task *t, void *data)
{
    (void)data;
    task_put_string(t, "[", t->store->datacenter);
    text_put_string(&t->out, "]");
}

static void on_catalog_services(struct task *t, void *data)
{
    const struct catalog_query query = {
        .prefix = CATALOG_PREFIX, .put = put_services, .ignores_checks = true};
    const struct catalog *c = data;

    catalog_cache_read(c->cache, t, query);
}

static void on_catalog_service(struct task *t, void *data)
{
    read_service(data, t, (struct catalog_query){.put = put_instances, .ignores_checks = true});
}

static void on_health_service(struct task *t, void *data)
{
    read_service(data, t, (struct catalog_query){.put = put_health});
}

static void on_health_checks(struct task *t, void *data)
{
    read_service(data, t, (struct catalog_query){.put = put_service_checks});
}

static void on_catalog_nodes(struct task *t, void *data)
{
    read_nodes(data, t, (struct catalog_query){.put = put_nodes, .ignores_checks = true});
}

static void on_catalog_node(struct task *t, void *data)
{
    task_require_rest(t, "node name");
    read_nodes(data, t,
               (struct catalog_query){.put = put_node_with_services, .ignores_checks = true});
}

static void on_health_node(struct task *t, void *data)
{
    task_require_rest(t, "node name");
    read_nodes(data, t, (struct catalog_query){.put = put_node_checks});
}

static void on_health_state(struct task *t, void *data)
{
    task_require_rest(t, "check state");
    read_nodes(data, t, (struct catalog_query){.put = put_state_checks});
}

/* In Consul, this route never blocks, and needs no leader. */
static void on_agent_members(struct task *t, void *data)
{
    t->after = 0;
    t->may_be_stale = true;
    read_nodes(data, t, (struct catalog_query){.put = put_members});
}

const struct task_route catalog_routes[] = {
    {"GET", "catalog/datacenters", "", on_catalog_datacenters},
    {"GET", "catalog/services", "", on_catalog_services},
    {"GET", "catalog/service/", "tag near", on_catalog_service},
    {"GET", "catalog/nodes", "near", on_catalog_nodes},
    {"GET", "catalog/node/", "", on_catalog_node},
    {"GET", "catalog/node-services/", "", on_catalog_node},
    {"GET", "health/service/", "tag near passing", on_health_service},
    {"GET", "health/checks/", "near", on_health_checks},
    {"GET", "health/node/", "", on_health_node},
    {"GET", "health/state/", "near", on_health_state},
    {"GET", "agent/members", "segment", on_agent_members},
    {0},
};
