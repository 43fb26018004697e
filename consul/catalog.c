#include "consul/catalog.h"

#include <stdlib.h>
#include <string.h>

#include "consul/catalog_entry.h"
#include "consul/keys.h"
#include "consul/task.h"

typedef void (*catalog_put_cb)(struct task *t, const struct catalog_entry *e);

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

static bool is_selected(const struct task *t, const struct catalog_entry *e, bool only_passing)
{
    for (size_t i = 0; i < t->parameters_count; i++) {
        const struct task_parameter *p = &t->parameters[i];

        if (strcasecmp(p->name, "tag") == 0 && !has_tag(&e->service, p->value)) {
            return false;
        }
    }
    for (size_t i = 0; only_passing && i < e->checks_count; i++) {
        if (strcmp(e->checks[i].status, "passing") != 0) {
            return false;
        }
    }
    /* With a "/" in the request, the prefix also matches instances of another service. */
    return strcasecmp(e->service.name, t->rest) == 0;
}

static void list_instances(struct task *t, catalog_put_cb put)
{
    bool only_passing = service_spec_switch(t, "passing");
    struct pair_list list;

    if (t->rest[0] == '\0') {
        task_fail(t, 400, "Missing service name");
    }
    service_spec_check_name(t, "The service name", t->rest);
    if (t->failed) {
        return;
    }
    if (!keys_get(t, catalog_entry_prefix(t, t->rest), KEYS_TREE, &list)) {
        return;
    }
    text_put_string(&t->out, "[");
    for (size_t i = 0; i < list.count; i++) {
        const struct task_block *mark = t->blocks;
        struct catalog_entry e;

        if (!catalog_entry_parse(t, &list.items[i], &e)) {
            return;
        }
        if (is_selected(t, &e, only_passing)) {
            put(t, &e);
        }
        task_rewind(t, mark);
    }
    text_put_string(&t->out, "]");
}

static void put_node_members(struct task *t, const struct catalog_entry *e)
{
    task_put_string(t, "\"ID\":\"\",\"Node\":", e->node);
    task_put_string(t, ",\"Address\":", e->address);
    task_put_string(t, ",\"Datacenter\":", TASK_DATACENTER);
    task_put_string(t, ",\"TaggedAddresses\":{\"lan\":", e->address);
    task_put_string(t, ",\"wan\":", e->address);
    text_put_string(&t->out, "}");
}

static void put_instance(struct task *t, const struct catalog_entry *e)
{
    task_put_comma(t);
    text_put_string(&t->out, "{");
    put_node_members(t, e);
    task_put_string(t, ",\"NodeMeta\":{},\"ServiceName\":", e->service.name);
    service_spec_put_members(t, "Service", &e->service);
    text_put_string(&t->out, "}");
}

static void put_checks(struct task *t, const struct catalog_entry *e)
{
    for (size_t i = 0; i < e->checks_count; i++) {
        task_put_comma(t);
        checkup_put(t, &e->checks[i], e->node, &e->service);
    }
}

static void put_health(struct task *t, const struct catalog_entry *e)
{
    /* An entry exists only while its gateway renews its session. */
    static const struct checkup_summary alive = {
        .id = "serfHealth",
        .name = "Serf Health Status",
        .notes = "",
        .type = "",
        .status = "passing",
        .output = "Agent alive and reachable",
    };
    static const struct service_spec no_service = {.id = "", .name = ""};

    task_put_comma(t);
    text_put_string(&t->out, "{\"Node\":{");
    put_node_members(t, e);
    text_put_string(&t->out, ",\"Meta\":{}},\"Service\":");
    service_spec_put(t, &e->service);
    text_put_string(&t->out, ",\"Checks\":[");
    checkup_put(t, &alive, e->node, &no_service);
    put_checks(t, e);
    text_put_string(&t->out, "]}");
}

void catalog_get_service(struct task *t, void *data)
{
    (void)data;
    list_instances(t, put_instance);
}

void catalog_get_health(struct task *t, void *data)
{
    (void)data;
    list_instances(t, put_health);
}

void catalog_get_checks(struct task *t, void *data)
{
    (void)data;
    list_instances(t, put_checks);
}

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

void catalog_get_services(struct task *t, void *data)
{
    struct catalog_tag *tags = NULL;
    struct pair_list list;
    size_t count = 0;

    (void)data;
    if (!keys_get(t, CATALOG_PREFIX, KEYS_TREE, &list)) {
        return;
    }
    for (size_t i = 0; i < list.count; i++) {
        struct catalog_entry e;

        if (!catalog_entry_parse(t, &list.items[i], &e)) {
            return;
        }
        tags = task_grow(t, tags, count, sizeof *tags);
        tags[count++] = (struct catalog_tag){e.service.name, NULL};
        for (size_t k = 0; k < e.service.tags_count; k++) {
            tags = task_grow(t, tags, count, sizeof *tags);
            tags[count++] = (struct catalog_tag){e.service.name, e.service.tags[k]};
        }
    }
    put_distinct_tags(t, tags, count);
}
